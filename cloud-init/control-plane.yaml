#cloud-config
# Written by `kindling render`. It holds secrets: keep it 0600.
hostname: "cp1"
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
    name = "cp1"
    role = "control-plane"
    kubernetes = "v1.37.4"
    runtime = "containerd"
    pods = "10.244.0.0/16"
    services = "10.96.0.0/12"
    dns_domain = "cluster.local"
    addons = ["flannel"]
    token = "abcdef.0123456789abcdef"
    token_expires = 2026-02-01T12:00:00Z

    [network]
    address = "10.0.0.11/24"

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

    [vrrp]
    vrid = 238
    advert_ms = 100
    priority = 100
    peers = ["10.0.0.12", "10.0.0.13"]
    password = "dummyvrr"

    [proxy]
    stats_port = 8888
    stats_password = "dummystats"

    [proxy.servers]
    cp1 = "10.0.0.11"
    cp2 = "10.0.0.12"
    cp3 = "10.0.0.13"

    [control_plane]
    peers = ["10.0.0.12", "10.0.0.13"]
    token_ttl_hours = 24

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
    ca_key = """
    -----BEGIN PRIVATE KEY-----
    BBdubyBrZXksIG9ubHkga3ViZXJuZXRlcw==
    -----END PRIVATE KEY-----
    """
    front_proxy_ca = """
    -----BEGIN CERTIFICATE-----
    MIHgMIGToAMCAQICAQEwBQYDK2VwMBkxFzAVBgNVBAMMDmZyb250LXByb3h5LWNh
    MCAXDTc1MDEwMTAwMDAwMFoYDzQwOTYwMTAxMDAwMDAwWjAZMRcwFQYDVQQDDA5m
    cm9udC1wcm94eS1jYTAqMAUGAytlcAMhAOpKbGPinFIKvvVQexMuxfmVR3auvr57
    kkIe6mkURtIsMAUGAytlcANBANxllt5yWWwHgX0HT8gbf8lyh8SSzS31xeWxy5LZ
    HXUPVZJNVckclxXoxwNfxh3/4ETNO31F/AB+S9JEEN4+Cg8=
    -----END CERTIFICATE-----
    """
    front_proxy_ca_key = """
    -----BEGIN PRIVATE KEY-----
    BBtubyBrZXksIG9ubHkgZnJvbnQtcHJveHktY2E=
    -----END PRIVATE KEY-----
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
    sa_public = """
    -----BEGIN PUBLIC KEY-----
    MCowBQYDK2VwAyEA6kpsY+KcUgq+9VB7Ey7F+ZVHdq6+vnuSQh7qaRRG0iw=
    -----END PUBLIC KEY-----
    """
    sa_key = """
    -----BEGIN PRIVATE KEY-----
    BA9ubyBrZXksIG9ubHkgc2E=
    -----END PRIVATE KEY-----
    """
merge_how: "dict(recurse_list,recurse_str)+list(prepend)+str()"
