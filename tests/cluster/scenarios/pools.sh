# shellcheck shell=bash
# shellcheck disable=SC2154,SC2034  # shared with tests/cluster/ha
# Runs the pool of docs/pools.md. The scenarios need the topology `single`.

set_pool_count() { set_in_table pools.storage count "$1"; }

# Scenario: The cluster bootstraps with a pool of one worker, which has a second NIC and a data disk.
form_with_pool() {
    # shellcheck disable=SC2016  # Markdown
    awk '/^```toml/ && !seen++ { copy = 1; next } /^```/ { copy = 0 } copy' docs/pools.md | sed '/^taints = /d' >>"$work/cluster.toml"
    set_in_table network routes '[{ to = "172.16.9.0/24", via = "10.0.0.2" }]'
    # The hypervisor also gets the VM that is added later.
    set_pool_count 2
    render
    up --prepare
    set_pool_count 1
    render
    address[storage-1]=10.0.0.50 address[storage-2]=10.0.0.51
    machines+=(storage-1) nodes+=(storage-1)
    power on "${machines[@]}"
    eventually "every agent has ended" 10 agents_ended
    all_asserted "with the pool"

    # The server is behind the storage network's router, and responds with the address of its client.
    on_the_bridge ip address add 10.1.0.1/24 dev link0
    on_the_bridge ip address add 192.168.50.1/32 dev lo
    beside=yes on_the_bridge python3 -c 'import socket
server = socket.create_server(("192.168.50.1", 8080))
while True:
    with (client := server.accept())[0] as connection:
        connection.recv(4096)
        connection.sendall(f"HTTP/1.0 200 OK\r\n\r\n{client[1][0]}".encode())' &
    helpers+=($!)
    uses_storage_network storage-1 10.1.0.50
    eventually "the primary NIC has its route" 1 prints '172.16.9.0/24 via 10.0.0.2' kindling node network node1
}

uses_storage_network() { # NODE ADDRESS
    within "a pod on $1 reaches the server through the second NIC" 60 kubectl_says "^$2\$" exec "$(web_pod "$1")" -- timeout 3 wget -qO- http://192.168.50.1:8080/
    eventually "that NIC has its MTU" 1 inside "$1" sh -c "ip -o link show | grep 'enx.* mtu 9000'"
    eventually "the data disk is mounted" 1 inside "$1" mountpoint /var/mnt/data
    eventually "the Node has the pool's label" 1 node_has "$1" '.metadata.labels.pool == "storage"'
}

# Scenario: The pool grows and shrinks, and its first worker is not touched.
resize_pool() {
    local before
    before=$(boot_ids storage-1)
    set_pool_count 2
    follow_manual pools "Add workers"
    power new-disk storage-2
    nodes+=(storage-2)
    all_asserted "after the pool has grown"
    uses_storage_network storage-2 10.1.0.51
    follow_manual pools "Remove workers" 1
    set_pool_count 1
    follow_manual pools "Remove workers" 2
    unset 'nodes[-1]'
    eventually "the Node is gone" 15 nodes_ready
    eventually "the first worker has not rebooted" 1 test "$(boot_ids storage-1)" = "$before"
    expect_no_difference
}

# Scenario: A route is replaced by `kindling apply`.
change_route() {
    sed -i 's|192.168.0.0/16|192.168.50.0/24|' "$work/cluster.toml"
    show_and_apply 'cards.*routes'
    eventually "the node has the new route" 1 prints '192.168.50.0/24 via 10.1.0.1' kindling node network storage-1
    eventually "the previous route is gone" 1 test "$(grep -c 192.168.0.0/16 "$work/printed")" = 0
    within "a pod runs on the node again" 120 workload_runs "${nodes[@]}"
    uses_storage_network storage-1 10.1.0.50
}
