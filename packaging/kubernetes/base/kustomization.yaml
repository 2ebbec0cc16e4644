# An agent on each Node, and three voters. docs/guides/kubernetes.md shows how to create the
# Secret `tidings` and how to set the name of the image.
#
# The pods meet the Pod Security level `restricted`. A NetworkPolicy has to allow TCP and UDP on
# port 7946 of the voters and 7947 of the other agents, and the backup's access to the voters' HTTP.
# If Nodes boot with ipv6.disable=1, replace [::] by 0.0.0.0 in agent.toml and in all manifests.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidings
resources:
  - namespace.yaml
  - services.yaml
  - agents.yaml
  - voters.yaml
# The name of the ConfigMap gets a hash of the file, so a change restarts the pods one by one.
configMapGenerator:
  - name: tidings
    files:
      - agent.toml
