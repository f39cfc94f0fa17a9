#cloud-config
# Written by `kindling render`. It holds secrets: keep it 0600.
hostname: "w1"
preserve_hostname: false
manage_etc_hosts: false
users:
- name: "root"
  lock_passwd: true
disable_root: true
ssh_pwauth: false
allow_public_ssh_keys: false
write_files:
- path: "/etc/kindling/role.toml"
  owner: "root:root"
  permissions: "0600"
  content: |
    # Written by `kindling render`. It holds secrets: keep it 0600.
    version = 1
    cluster = "mycluster"
    name = "w1"
    role = "worker"
    kubernetes = "v1.37.4"
    runtime = "containerd"
    pods = "10.244.0.0/16"
    services = "10.96.0.0/12"
    dns_domain = "cluster.local"
    addons = ["flannel"]
    token = "abcdef.0123456789abcdef"
    token_expires = 2026-02-01T12:00:00Z

    [network]
    address = "10.0.0.21/24"

    [endpoint]
    host = "kubeapi.example.org"
    port = 8443
    vip = "10.0.0.10"
    by = "stacked"
    proxy = "haproxy"

    [hosts]
    cp1 = "10.0.0.11"
    cp2 = "10.0.0.12"
    cp3 = "10.0.0.13"
    w1 = "10.0.0.21"

    [deadlines]
    cluster = 1800
    kubeadm = 900
    ready = 900

    [pki]
    ca = """
    -----BEGIN CERTIFICATE-----
    MIHYMIGLoAMCAQICAQEwBQYDK2VwMBUxEzARBgNVBAMMCmt1YmVybmV0ZXMwIBcN
    NzUwMTAxMDAwMDAwWhgPNDA5NjAxMDEwMDAwMDBaMBUxEzARBgNVBAMMCmt1YmVy
    bmV0ZXMwKjAFBgMrZXADIQDqSmxj4pxSCr71UHsTLsX5lUd2rr6+e5JCHuppFEbS
    LDAFBgMrZXADQQCFtuejyf7LRATbefxCL/7flBkjATWFSvXNtJ9+qOQpKJOrenqx
    nH6HYIstfcOBhOpVdz++PabR/LQtaKE5TPkA
    -----END CERTIFICATE-----
    """
merge_how: "dict(recurse_list,recurse_str)+list(prepend)+str()"
