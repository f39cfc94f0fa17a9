#cloud-config
# Written by `kindling render`. It holds secrets: keep it 0600.
hostname: "etcd1"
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
    cluster = "kang"
    name = "etcd1"
    role = "etcd"
    kubernetes = "v1.37.4"
    runtime = "containerd"
    pods = "10.244.0.0/16"
    services = "10.96.0.0/12"
    dns_domain = "cluster.local"
    addons = ["flannel"]

    [network]
    address = "10.0.0.111/24"

    [endpoint]
    host = "kubeapi.example.org"
    port = 6443
    vip = "10.0.0.10"
    by = "load-balancer"
    proxy = "haproxy"

    [hosts]
    etcd1 = "10.0.0.111"
    etcd2 = "10.0.0.112"
    etcd3 = "10.0.0.113"
    ha1 = "10.0.0.107"
    ha2 = "10.0.0.108"
    master1 = "10.0.0.101"
    master2 = "10.0.0.102"
    master3 = "10.0.0.103"
    node1 = "10.0.0.104"

    [deadlines]
    cluster = 1800
    kubeadm = 900
    ready = 900

    [etcd.members]
    etcd1 = "10.0.0.111"
    etcd2 = "10.0.0.112"
    etcd3 = "10.0.0.113"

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
    etcd_ca = """
    -----BEGIN CERTIFICATE-----
    MIHSMIGFoAMCAQICAQEwBQYDK2VwMBIxEDAOBgNVBAMMB2V0Y2QtY2EwIBcNNzUw
    MTAxMDAwMDAwWhgPNDA5NjAxMDEwMDAwMDBaMBIxEDAOBgNVBAMMB2V0Y2QtY2Ew
    KjAFBgMrZXADIQDqSmxj4pxSCr71UHsTLsX5lUd2rr6+e5JCHuppFEbSLDAFBgMr
    ZXADQQDfZNTZmQ3+DxYmEK//ch/jVzM3zIbz3PC1PiArFLqCx1s5HlDF2JnRlXvC
    hzJAz4q86WJ8dks5OrmQ0FxBHPkF
    -----END CERTIFICATE-----
    """
    etcd_ca_key = """
    -----BEGIN PRIVATE KEY-----
    BBRubyBrZXksIG9ubHkgZXRjZC1jYQ==
    -----END PRIVATE KEY-----
    """
merge_how: "dict(recurse_list,recurse_str)+list(prepend)+str()"
