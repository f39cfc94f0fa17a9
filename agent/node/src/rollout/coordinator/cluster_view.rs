//! The cluster as the coordinator saw it in one poll.

use std::net::Ipv4Addr;

use host::api::admin_client::AdminClient;
use host::api::lease::Lock;
use host::api::objects::Node;
use host::api::read::Reader;
use host::api::upgrade::{Known, PATH, note, set_turn};
use host::error::StepError;
use host::kube::{KubeError, Method};
use model::role::ControlPlaneRole;
use model::upgrade::{Member, Turn};

/// The cluster at one look.
pub struct Scene<'a> {
    pub client: &'a AdminClient<'a>,
    pub lock: &'a Lock<'a>,
    pub known: &'a Known,
    pub nodes: Vec<Node>,
    /// All Nodes, and the plan's machines without one.
    pub members: Vec<Member>,
}

impl Scene<'_> {
    /// A member that [`next`] has named.
    pub fn member(&self, name: &str) -> &Member {
        self.members.iter().find(|member| member.name == name).expect("it was decided by this list")
    }

    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// The address of the machine, if it has a member of etcd.
    pub fn etcd_of(&self, name: &str, role: &ControlPlaneRole) -> Option<Ipv4Addr> {
        match &role.etcd {
            Some(members) => members.iter().find(|(member, _)| member.as_str() == name).map(|(_, at)| *at),
            None => self.node(name).filter(|node| node.is_control_plane())?.address(),
        }
    }

    pub fn turn_of(&self, name: &str) -> &Turn {
        self.member(name).turn.as_ref().expect("only members with a turn come here")
    }

    /// Gives a machine this turn, or none; `unschedulable` is for Nodes.
    pub fn patch(
        &self,
        name: &str,
        unschedulable: Option<bool>,
        turn: Option<&Turn>,
    ) -> Result<(), StepError> {
        let member = self.member(name);
        if !member.role.runs_kubelet() {
            let given = Member { turn: turn.cloned(), ..member.clone() };
            return self.client.send(Method::Patch, PATH, Some(&note(&given).body())).map_err(passing);
        }
        set_turn(self.client, name, unschedulable, turn).map_err(passing)
    }
}

pub fn passing(error: KubeError) -> StepError {
    StepError::passing(error.to_string(), "it is tried again")
}
