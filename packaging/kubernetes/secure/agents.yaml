# Each new pod makes a key, and gets a certificate for its Node's name from a voter.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: tidings
spec:
  template:
    spec:
      containers:
        - name: agent
          env:
            - {name: TIDINGS_CERTIFICATE, value: /data/node.cert}
            - {name: TIDINGS_ENROL_TOKEN_FILE, value: /secret/enrol-token}
            - name: TIDINGS_ENROL
              value: >-
                https://tidings-voter-0.tidings-seeds:8501,
                https://tidings-voter-1.tidings-seeds:8501,
                https://tidings-voter-2.tidings-seeds:8501
            # Root on any Node could read this token.
            - {name: TIDINGS_TOKEN, $patch: delete}
