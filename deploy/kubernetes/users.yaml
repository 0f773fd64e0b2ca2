# Creates the users that do not exist yet, with the passwords in the Secret grepvine-users.
apiVersion: batch/v1
kind: Job
metadata:
  name: grepvine-users
  labels:
    app.kubernetes.io/name: grepvine
spec:
  # A finished Job is deleted, so that the next `kubectl apply` runs it again.
  ttlSecondsAfterFinished: 600
  activeDeadlineSeconds: 1800
  template:
    metadata:
      labels:
        app.kubernetes.io/name: grepvine
        app.kubernetes.io/component: users
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: users
          image: grepvine:0.3.0
          command: [sh, -ec]
          args:
            - |
              until users=`grepvine user list`; do sleep 2; done
              add() {
                echo "$users" | grep -q "^$1 " ||
                  grepvine user add "$@" --password-file "/etc/grepvine/users/$1"
              }
              add app --role write
              add prometheus --rules '%R~* +info'
          env:
            - {name: GREPVINE_SERVER, value: grepvine}
            - {name: GREPVINE_TLS_DIR, value: /etc/grepvine/admin}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
            limits: {memory: 128Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: admin, mountPath: /etc/grepvine/admin, readOnly: true}
            - {name: users, mountPath: /etc/grepvine/users, readOnly: true}
      volumes:
        - name: admin
          secret: {secretName: grepvine-admin, defaultMode: 288}
        - name: users
          secret: {secretName: grepvine-users, defaultMode: 288}
