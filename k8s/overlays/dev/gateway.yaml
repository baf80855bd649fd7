apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
spec:
  replicas: 1
  template:
    spec:
      containers:
        - name: gateway
          env:
            - {name: DBFS__GATEWAY__SUPERNODES, value: '["supernode-0.supernodes:7001"]'}
          resources:
            requests: {cpu: 50m, memory: 128Mi}
