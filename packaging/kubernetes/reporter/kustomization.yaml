# The base, with a reporter beside each voter. See docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidings
resources:
  - ../base
  - rights.yaml
  - policy.yaml
patches:
  - path: sidecar.yaml
