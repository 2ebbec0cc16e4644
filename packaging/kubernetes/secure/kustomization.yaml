# The base with TLS, ACLs, signatures and rechecks. docs/guides/kubernetes.md shows how to create
# the Secrets `tidings` and `tidings-voter`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidings
resources:
  - ../base
patches:
  - path: pods.yaml
    target: {kind: DaemonSet|StatefulSet}
  - path: agents.yaml
  - path: voters.yaml
  - path: service.yaml
    target: {kind: Service, name: tidings}
