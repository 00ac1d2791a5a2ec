# Holds the volume of a stopped node for `kraft-node recover`: see docs/kubernetes.md.
apiVersion: v1
kind: Pod
metadata:
  name: kraft-recover
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: recover
      image: localhost/kraft-node
      imagePullPolicy: IfNotPresent
      command: [sleep, infinity]
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      volumeMounts:
        - {name: data, mountPath: /var/lib/kraft}
  volumes:
    - name: data
      persistentVolumeClaim: {claimName: data-kraft-2}
