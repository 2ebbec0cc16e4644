apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: tidings
  labels:
    app.kubernetes.io/name: tidings
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: tidings
      app.kubernetes.io/component: agent
  updateStrategy:
    type: RollingUpdate
    # A new pod cannot join while the old one has the Node's name, so it must not start first.
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tidings
        app.kubernetes.io/component: agent
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      affinity:
        # The image exists for these processors.
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
      # Workloads on tainted Nodes need their agent too.
      tolerations:
        - operator: Exists
      automountServiceAccountToken: false
      # Otherwise the Service `tidings` would add variables that look like settings.
      enableServiceLinks: false
      # An agent needs at most 5 s to leave.
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: agent
          image: tidings
          imagePullPolicy: IfNotPresent
          # Commands such as `consensus recover` save files, and only the volume is writable.
          workingDir: /data
          args:
            - agent
            - --config=/etc/tidings/agent.toml
            - --advertise=$(POD_IP)
            # Not the port of the seeds. Otherwise, agents that got the old addresses of voters
            # would count as seeds while DNS lags, and start a cluster without any keys.
            - --bind=[::]:7947
            # If Node names exceed 128 bytes, use POD_NAME as in voters.yaml.
            - --name=$(NODE_NAME)
            - --tag=kubernetes.node=$(NODE_NAME)
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # For commands that run through `kubectl exec`.
            - {name: TMPDIR, value: /data}
            - name: TIDINGS_TOKEN
              valueFrom: {secretKeyRef: {name: tidings, key: write-token}}
          ports:
            - {name: gossip-tcp, containerPort: 7947, protocol: TCP}
            - {name: gossip-udp, containerPort: 7947, protocol: UDP}
            - {name: http, containerPort: 8500, protocol: TCP}
            - {name: dns-tcp, containerPort: 8600, protocol: TCP}
            - {name: dns-udp, containerPort: 8600, protocol: UDP}
          # HTTP answers only after the data directory has been read.
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Ready means joined and synced. It needs no quorum, so an outage blocks no update.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # There is no CPU limit, because a throttled agent answers probes late.
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: settings, mountPath: /etc/tidings, readOnly: true}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: settings
          configMap: {name: tidings}
        - name: secret
          # 288 is 0440. The agent refuses files that all users can read.
          secret: {secretName: tidings, defaultMode: 288}
        # This outlasts a restart of the container. A new pod gets the keys from other members.
        - name: data
          emptyDir: {}
