apiVersion: batch/v1
kind: CronJob
metadata:
  name: tidings-backup
spec:
  jobTemplate:
    spec:
      template:
        spec:
          affinity:
            # Otherwise a further Node would get the voters' Secret.
            podAffinity:
              requiredDuringSchedulingIgnoredDuringExecution:
                - topologyKey: kubernetes.io/hostname
                  labelSelector:
                    matchLabels:
                      app.kubernetes.io/name: tidings
                      app.kubernetes.io/component: voter
          containers:
            - name: backup
              env:
                - {name: TIDINGS_HTTP_ADDR, value: "https://tidings-voters:8501"}
                - {name: TIDINGS_CACERT, value: /secret/ca.pem}
                # All voters share the certificate with this name, and no other pod has it.
                - {name: TIDINGS_TLS_SERVER_NAME, value: tidings-voter-0.tidings-seeds}
                # Unlike a token with a policy, this one works in a cluster that has lost its ACLs.
                - name: TIDINGS_TOKEN
                  valueFrom: {secretKeyRef: {name: tidings-voter, key: management-token}}
              volumeMounts:
                - {name: secret, mountPath: /secret, readOnly: true}
          volumes:
            - name: secret
              secret:
                secretName: tidings-voter
                items: [{key: ca.pem, path: ca.pem}]
