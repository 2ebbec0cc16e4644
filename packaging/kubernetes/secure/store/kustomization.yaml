# The store for the secure overlay: its Redis port has TLS and users.
# Before you add this to a running installation, the Secret `tidings-voter` needs `redis-users`,
# without which a voter does not start, node certificates with the role `store`, and a TLS
# certificate with the names of `tidings-store`.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../../store
patches:
  - path: voters.yaml
  - target: {kind: Service, name: tidings-store}
    patch: |-
      - op: replace
        path: /spec/ports
        value: [{name: redis-tls, port: 6380, protocol: TCP, targetPort: redis-tls}]
