# The base with TLS, ACLs, signatures and rechecks. docs/guides/kubernetes.md shows how to create
# the Secrets `tidings` and `tidings-voter`.
# It does not include the reporter. A new pod of the DaemonSet starts only while a voter answers.
# In a restored cluster, those pods enrol once the restore has brought back their token.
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
