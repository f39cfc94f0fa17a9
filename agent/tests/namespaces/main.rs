//! Real daemons in network namespaces: keepalived, haproxy, nginx and etcd under what breaks in real life. Root is needed.

mod clone;
mod disk;
mod endpoint;
mod etcd;
mod learn;
mod stall;
mod traffic;
mod tries;
mod vip;
mod vip_bench;
mod world;
