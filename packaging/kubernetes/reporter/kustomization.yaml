# The base, with a reporter beside each voter. See docs/guides/kubernetes.md.
#
# The reporter sets the condition TidingsAgentFailed of a Node, and never taints or evicts. The
# Node may be down or isolated, or only its agent may have crashed. A graceful leave is no failure.
#   True     AgentFailed     the members have declared the agent failed
#   False    AgentAlive      the Node has a live agent again
#   False    AgentLeft       the agent has left since, or `force-leave` has removed it
#   Unknown  AgentForgotten  gossip lists no agent for the Node any more
# With kube-state-metrics, alert on
#   kube_node_status_condition{condition="TidingsAgentFailed", status="true"} == 1
#
# It writes only if the agents of more than half of the Nodes answer and agree, and needs three
# Nodes. Its log says why it writes nothing. Any member can claim to be a Node's agent with the tag
# kubernetes.node, so limit how many Nodes a controller may remediate at once.
#
# If the DaemonSet runs on only some Nodes, give their labels to --selector in sidecar.yaml.
# Before Kubernetes 1.30, remove policy.yaml below, and accept the wider permission.
# Conditions stay when you remove the reporter. This deletes one:
#   kubectl patch node NAME --subresource=status \
#     -p '{"status":{"conditions":[{"type":"TidingsAgentFailed","$patch":"delete"}]}}'
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidings
resources:
  - ../base
  - rights.yaml
  - policy.yaml
patches:
  - path: sidecar.yaml
