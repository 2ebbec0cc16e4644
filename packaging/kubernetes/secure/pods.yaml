# For agents and voters. Variables override agent.toml, so that file is the same as in the base.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: any
spec:
  template:
    spec:
      containers:
        - name: agent
          env:
            # Only commands that run through `kubectl exec` reach the plain port.
            - {name: TIDINGS_HTTP, value: "127.0.0.1:8500"}
            - {name: TIDINGS_HTTPS, value: "[::]:8501"}
            - {name: TIDINGS_TLS_CERT_FILE, value: /secret/tls.pem}
            - {name: TIDINGS_TLS_KEY_FILE, value: /secret/tls.key}
            - {name: TIDINGS_TLS_CA_FILE, value: /secret/ca.pem}
            - {name: TIDINGS_SIGNATURES, value: require}
            - {name: TIDINGS_AUTHORITIES, value: /secret/authorities.txt}
            - {name: TIDINGS_ACL_DEFAULT_POLICY, value: deny}
            # Otherwise root on any Node would reach all locks and strong keys.
            - {name: TIDINGS_ACL_RECHECK, value: require}
          ports:
            - {containerPort: 8500, protocol: TCP, $patch: delete}
            - {name: https, containerPort: 8501, protocol: TCP}
          startupProbe:
            httpGet: {port: https, scheme: HTTPS}
          livenessProbe:
            httpGet: {port: https, scheme: HTTPS}
          readinessProbe:
            httpGet: {port: https, scheme: HTTPS}
