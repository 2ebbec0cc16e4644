apiVersion: batch/v1
kind: CronJob
metadata:
  name: tidings-backup
  labels:
    app.kubernetes.io/name: tidings-backup
spec:
  # `suspend` is left out, so that `kubectl apply` does not resume the backups during a restore.
  schedule: "17 4 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 4
      # A Job that hangs, or finds no Node, would otherwise prevent all later ones.
      activeDeadlineSeconds: 21600
      template:
        metadata:
          labels:
            # The name `tidings` selects the pods that have an agent.
            app.kubernetes.io/name: tidings-backup
        spec:
          restartPolicy: Never
          nodeSelector: {kubernetes.io/os: linux}
          affinity:
            # The image exists for these processors.
            nodeAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                nodeSelectorTerms:
                  - matchExpressions:
                      - {key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: tidings
              imagePullPolicy: IfNotPresent
              args: [backup, /backups, --keep=7]
              env:
                - {name: TIDINGS_HTTP_ADDR, value: "tidings-voters:8500"}
                # The script `run` uses this pod for restores too, which have to write.
                - name: TIDINGS_TOKEN
                  valueFrom: {secretKeyRef: {name: tidings, key: write-token}}
              resources:
                requests: {cpu: 100m, memory: 128Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: tmp, mountPath: /tmp}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: tidings-backups}
            - name: tmp
              emptyDir: {}
