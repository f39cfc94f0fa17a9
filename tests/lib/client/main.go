// A client of the cluster's API while the cluster changes: it reads and writes every 20 ms, until it is ended by SIGTERM.
//
//	client [-every 20ms] HOST:PORT KUBECONFIG [NODEPORT] > FIGURES
//
// Prints, as JSON, how many requests of each kind were lost, the longest time without an answer, the slowest request, and acknowledged
// writes that are not there any more. It uses client-go, as Kubernetes' own components, kubectl and most operators do: that asks again where a server says
// that it took nothing, and goes to another one when it is told to. It sleeps for a second before it asks again, so the next request
// does not wait for the one before.
//
// It reconnects when KUBECONFIG changes, as after a key rotation.
//
// With NODEPORT it also asks that Service, each time by a new connection and only once.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	typed "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	// The time for one request, with all that client-go tries.
	patience = 10 * time.Second
	// As many requests of a kind may be under way, each write to an object of its own.
	objects = 20
	// Shorter silences are not listed.
	noticed = 500 * time.Millisecond
)

type client struct {
	counting sync.Mutex
	api      atomic.Value
	answered time.Time
	longest  time.Duration
	slowest  time.Duration
	Requests int      `json:"requests"`
	Lost     int      `json:"lost"`
	LongestS float64  `json:"longest_silence_s"`
	SlowestS float64  `json:"slowest_request_s"`
	Silences []string `json:"silences"`
	Faults   []string `json:"faults"`
}

// connect makes a client with a connection of its own.
func connect(where, kubeconfig string) *client {
	c := &client{}
	c.reconnect(where, kubeconfig)
	return c
}

func (c *client) core() typed.CoreV1Interface { return c.api.Load().(typed.CoreV1Interface) }

func (c *client) maps() typed.ConfigMapInterface { return c.core().ConfigMaps("default") }

func (c *client) reconnect(where, kubeconfig string) {
	config, err := clientcmd.BuildConfigFromFlags("https://"+where, kubeconfig)
	if err != nil {
		fmt.Fprintln(os.Stderr, "client:", err)
		os.Exit(1)
	}
	// The certificate is of another name than the address.
	config.TLSClientConfig.ServerName = "kubernetes"
	config.QPS = -1
	// client-go shares connections between clients that dial alike.
	config.Dial = (&net.Dialer{Timeout: patience}).DialContext
	c.api.Store(kubernetes.NewForConfigOrDie(config).CoreV1())
}

func (c *client) ask(request func(context.Context) error) bool {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	begun := time.Now()
	err := request(ctx)
	c.counting.Lock()
	defer c.counting.Unlock()
	now := time.Now()
	c.slowest = max(c.slowest, now.Sub(begun))
	c.Requests++
	if err != nil {
		c.Lost++
		c.Faults = append(c.Faults, now.Format("15:04:05.000 ")+err.Error())
		return false
	}
	if silence := now.Sub(c.answered); !c.answered.IsZero() {
		c.longest = max(c.longest, silence)
		if silence >= noticed {
			c.Silences = append(c.Silences, fmt.Sprintf("%s %.2f s", now.Format("15:04:05.000"), silence.Seconds()))
		}
	}
	c.answered = now
	return true
}

func name(n int) string { return fmt.Sprintf("written-%d", n%objects) }

func (c *client) read(n int) (text string, ok bool) {
	ok = c.ask(func(ctx context.Context) error {
		found, err := c.maps().Get(ctx, name(n), meta.GetOptions{})
		if err == nil {
			text = found.Data["n"]
		}
		return err
	})
	return
}

func (c *client) write(n int) bool {
	patch := fmt.Sprintf(`{"data":{"n":"%d"}}`, n)
	return c.ask(func(ctx context.Context) error {
		_, err := c.maps().Patch(ctx, name(n), types.MergePatchType, []byte(patch), meta.PatchOptions{})
		return err
	})
}

func fetch(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, answer.Status)
	}
	_, err = io.Copy(io.Discard, answer.Body)
	return err
}

// entrance is the URL of the Service. As a load balancer in front of the cluster would, it leaves a node that is cordoned for
// one that answers.
func (c *client) entrance(port, before string) string {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	nodes, err := c.core().Nodes().List(ctx, meta.ListOptions{FieldSelector: "spec.unschedulable=false"})
	if err != nil {
		return before
	}
	urls := []string{}
	for _, node := range nodes.Items {
		urls = append(urls, "http://"+net.JoinHostPort(node.Status.Addresses[0].Address, port))
	}
	if slices.Contains(urls, before) {
		return before
	}
	for _, url := range urls {
		if fetch(ctx, url) == nil {
			return url
		}
	}
	return before
}

func main() {
	var every time.Duration
	flag.DurationVar(&every, "every", 20*time.Millisecond, "the time between two requests of a kind")
	flag.Parse()
	where, kubeconfig, parent := flag.Arg(0), flag.Arg(1), os.Getppid()
	ended, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	reader, writer := connect(where, kubeconfig), connect(where, kubeconfig)
	for n := range objects {
		// It may be there since an earlier run.
		_, _ = writer.maps().Create(ended, &core.ConfigMap{ObjectMeta: meta.ObjectMeta{Name: name(n)}}, meta.CreateOptions{})
	}
	var acknowledged [objects]int
	var all sync.WaitGroup
	// Each tick goes to a lane that is free. A lane has the numbers of one object, rising.
	repeat := func(pause time.Duration, lanes int, act func(int)) {
		tick := time.NewTicker(pause)
		for lane := range lanes {
			all.Go(func() {
				for n := lane; ended.Err() == nil; n += lanes {
					<-tick.C
					act(n)
				}
			})
		}
	}
	repeat(every, objects, func(int) { reader.read(0) })
	repeat(every, objects, func(n int) {
		if writer.write(n) {
			acknowledged[n%objects] = n
		}
	})
	clients := map[string]*client{"reads": reader, "writes": writer}
	if flag.NArg() > 2 {
		customer := connect(where, kubeconfig)
		clients["service"] = customer
		var url atomic.Value
		url.Store(customer.entrance(flag.Arg(2), ""))
		repeat(time.Second, 1, func(int) { url.Store(customer.entrance(flag.Arg(2), url.Load().(string))) })
		repeat(every, objects, func(int) {
			customer.ask(func(ctx context.Context) error { return fetch(ctx, url.Load().(string)) })
		})
	}
	loaded, _ := os.ReadFile(kubeconfig)
	for ended.Err() == nil && os.Getppid() == parent {
		time.Sleep(every)
		if text, err := os.ReadFile(kubeconfig); err == nil && !slices.Equal(text, loaded) {
			loaded = text
			for _, c := range clients {
				c.reconnect(where, kubeconfig)
			}
		}
	}
	stop()
	all.Wait()
	forgotten := []string{}
	for n, last := range acknowledged {
		text, ok := connect(where, kubeconfig).read(n)
		if there, err := strconv.Atoi(text); !ok || err != nil || there < last {
			forgotten = append(forgotten, fmt.Sprintf("%s: %q is there, %d was acknowledged", name(n), text, last))
		}
	}
	figures := map[string]any{"forgotten": forgotten}
	for kind, c := range clients {
		figures[kind] = c
		c.SlowestS = c.slowest.Round(10 * time.Millisecond).Seconds()
		c.LongestS = c.longest.Round(10 * time.Millisecond).Seconds()
	}
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", " ")
	_ = out.Encode(figures)
}
