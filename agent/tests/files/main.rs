//! What an operator writes and what is made of it: cluster file, secrets, role files, seeds, rendered files, pictures, and
//! what the command line prints.

mod administrator;
mod canary;
mod cli;
mod cloud_init;
mod cluster_status;
mod components;
mod directory;
mod etcd_database;
mod features;
mod formation;
mod golden;
mod help;
mod hypervisors;
mod identity;
mod install;
mod invalid;
mod json;
mod keys;
mod kubeadm;
mod networks;
mod node_api;
mod output;
mod released;
mod render;
mod role_file;
mod schema;
mod schema_patterns;
mod sealed;
mod secrets;
mod seeds;
mod support;
mod template;
mod token;
mod upgrade;
