apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidings-voter
  labels:
    app.kubernetes.io/name: tidings
spec:
  replicas: 3
  serviceName: tidings-seeds
  # The first pod is not ready until a second one answers, so they have to start together.
  podManagementPolicy: Parallel
  # A pause between two voters of an update. Older controllers ignore it, so readiness waits too.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: tidings
      app.kubernetes.io/component: voter
  template:
    metadata:
      labels:
        app.kubernetes.io/name: tidings
        app.kubernetes.io/component: voter
      annotations:
        kubectl.kubernetes.io/default-container: agent
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      affinity:
        # The image exists for these processors.
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
        # Two voters on one Node would make that Node necessary for a quorum.
        # Remove this to try the manifests on fewer than three Nodes.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: tidings
                  app.kubernetes.io/component: voter
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: tidings
              app.kubernetes.io/component: voter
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
            - --bind=[::]:7946
            - --name=$(POD_NAME)
            - --voter
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # For commands that run through `kubectl exec`.
            - {name: TMPDIR, value: /data}
            - name: TIDINGS_TOKEN
              valueFrom: {secretKeyRef: {name: tidings, key: write-token}}
          ports:
            - {name: gossip-tcp, containerPort: 7946, protocol: TCP}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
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
          # Ready means joined, synced, and caught up with the leader if there is one. It needs no
          # quorum, so an outage blocks no update.
          readinessProbe:
            httpGet: {path: "/readyz?caught_up", port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          # There is no CPU limit, because a throttled agent answers probes late.
          # Above 80 MiB of strong keys, request three times their size, plus 256 MiB for the store.
          # store/voters.yaml overrides this request.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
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
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          # Enough for 0.5 GiB in the store; enlarge backup/volume.yaml with it. Kubernetes refuses
          # to change this in a running installation. There, patch the storage of each claim
          # data-tidings-voter-N, which needs a StorageClass with allowVolumeExpansion. Then run
          # `kubectl -n tidings delete --cascade=orphan statefulset/tidings-voter`, and apply again.
          requests: {storage: 2Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidings-voter
  labels:
    app.kubernetes.io/name: tidings
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: tidings
      app.kubernetes.io/component: voter
