# The PodMonitor for pods with TLS. Apply it beside the overlay; see docs/guides/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../prometheus
patches:
  - target: {kind: PodMonitor}
    patch: |-
      - {op: replace, path: /spec/podMetricsEndpoints/0/port, value: https}
      - {op: add, path: /spec/podMetricsEndpoints/0/scheme, value: https}
      - op: add
        path: /spec/podMetricsEndpoints/0/tlsConfig
        value:
          serverName: tidings.tidings
          ca: {secret: {name: tidings, key: ca.pem}}
