# An agent on each Node, and three voters. docs/guides/kubernetes.md shows how to create the
# Secret `tidings` and how to set the name of the image.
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
