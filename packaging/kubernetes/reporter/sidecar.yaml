apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidings-voter
spec:
  template:
    spec:
      serviceAccountName: tidings-reporter
      containers:
        # It has no probes: an outage of the API server must not make a voter unready.
        - name: reporter
          image: tidings
          imagePullPolicy: IfNotPresent
          args:
            - kubernetes-reporter
            # The same Nodes as the nodeSelector and the nodeAffinity of the DaemonSet.
            - --selector=kubernetes.io/arch in (amd64,arm64),kubernetes.io/os=linux
          env:
            - name: TIDINGS_TOKEN
              valueFrom: {secretKeyRef: {name: tidings, key: read-token}}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # Only this container gets the token, not the agent.
          volumeMounts:
            - {name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: api
          projected:
            # 288 is 0440.
            defaultMode: 288
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3600}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
