//! Checks the key `members`.

use super::{NodeName, REPLICAS_MAX, Refusal, Resolver};

impl Resolver {
    /// A list that disagrees with `node` or `replicas` is allowed, because resizing outdates it.
    pub(super) fn members(&mut self) -> Result<Vec<String>, Refusal> {
        let names = self.keys.members.clone().unwrap_or_default().0;
        if names.len() > REPLICAS_MAX as usize {
            let problem =
                format!("members lists too many names: a cluster has 1 to {REPLICAS_MAX} nodes");
            return Err(self.refuse("members", problem));
        }
        for (index, name) in names.iter().enumerate() {
            let parsed = name.parse::<NodeName>();
            parsed.map_err(|problem| self.refuse("members", problem))?;
            if names[..index].contains(name) {
                return Err(self.refuse("members", format!("members lists {name} twice")));
            }
        }
        if let Some(NodeName(node)) = &self.keys.node
            && !names.is_empty()
            && !names.contains(node)
        {
            self.warnings.push(format!(
                "members does not list this node, {node}: list the `node` names of all nodes, on every node"
            ));
        }
        Ok(names)
    }
}
