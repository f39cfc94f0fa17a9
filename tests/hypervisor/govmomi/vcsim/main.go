// govmomi's simulator of vCenter or ESXi, on a free port of the loopback interface. Prints its URL, and runs until it
// is killed. The user is `user`, and the password is `vcsim-password`.
package main

import (
	"crypto/tls"
	"flag"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/vmware/govmomi/simulator"
)

func main() {
	esx := flag.Bool("esx", false, "simulate a standalone ESXi host")
	hosts := flag.Int("hosts", 3, "the number of hosts in the cluster")
	datastores := flag.Int("datastores", 3, "the number of datastores")
	cloneDelay := flag.Duration("clone-delay", 0, "the time that is added to each clone")
	flag.Parse()

	model := simulator.VPX()
	model.Host, model.ClusterHost, model.Pool = 0, *hosts, 2
	if *esx {
		model = simulator.ESX()
	}
	model.Machine, model.Datastore = 0, *datastores
	// Without LockHandoff, a delayed clone would lock the template, and all clones would run in turn.
	simulator.TaskDelay.MethodDelay = map[string]int{"CloneVm": int(cloneDelay.Milliseconds()), "LockHandoff": 0}
	if err := model.Create(); err != nil {
		log.Fatal(err)
	}
	defer model.Remove()

	service := model.Service
	service.TLS = new(tls.Config)
	service.Listen = &url.URL{Host: "127.0.0.1:0", User: url.UserPassword("user", "vcsim-password")}
	// /deny?method=Destroy_Task answers that method with NoPermission. Each request replaces the previous one.
	service.HandleFunc("/deny", func(_ http.ResponseWriter, request *http.Request) {
		service.ClearFaultRules()
		for _, method := range request.URL.Query()["method"] {
			service.AddFaultRule(&simulator.FaultInjectionRule{
				MethodName: method, ObjectType: "*", ObjectName: "*", Probability: 1, Enabled: true,
				FaultType: simulator.FaultTypeNoPermission, Message: "Permission to perform this operation was denied.",
			})
		}
	})
	// /role?id=-2 gives the user that role on every object. The simulator reports roles, but enforces none.
	service.HandleFunc("/role", func(_ http.ResponseWriter, request *http.Request) {
		id, _ := strconv.Atoi(request.URL.Query().Get("id"))
		for _, entity := range model.Map().All("") {
			entity.Entity().EffectiveRole = []int32{int32(id)}
		}
	})
	server := service.NewServer()
	fmt.Printf("https://%s/sdk\n", server.URL.Host)

	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGINT, syscall.SIGTERM)
	<-stop
}
