# The voters have certificates with roles, the key of the issuer and a management token. These are
# in a Secret of their own, which a Node gets only while a voter runs on it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidings-voter
spec:
  template:
    spec:
      containers:
        - name: agent
          env:
            # A variable has to stand before those that use it.
            - name: POD_NAME
            - {name: TIDINGS_CERTIFICATE, value: /secret/$(POD_NAME).cert}
            - {name: TIDINGS_ISSUER_KEY, value: /secret/nodes.issuer}
            - name: TIDINGS_TOKEN
              valueFrom: {secretKeyRef: {name: tidings-voter, key: management-token}}
      volumes:
        - name: secret
          secret: {secretName: tidings-voter}
