{{- if not (or .Values.coordinators.secret .Values.agents.pool) }}
{{- fail "set coordinators.secret to install coordinators, or agents.pool to install an autoscaler" }}
{{- end }}
{{- if .Values.coordinators.secret }}
{{- $own := .Values.coordinators }}
{{- $labels := include "corpgrid.labels" (list . "coordinator") }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  replicas: {{ $own.replicas }}
  # All coordinators of a grid run one version.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "corpgrid.pod" . | nindent 6 }}
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ $labels }}
      volumes: [{ name: data, emptyDir: {} }]
      containers:
        - name: coordinator
          image: {{ include "corpgrid.image" . }}
          args: {{ concat (splitList " " "up --data /data/grid --listen 0.0.0.0 --tls auto --advertise https://$(POD_IP):7070 --hide-key") $own.args | toJson }}
          envFrom: [{ secretRef: { name: {{ quote $own.secret }} } }]
          env:
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            - { name: CORPGRID_PUBLIC_URL, value: {{ include "corpgrid.url" . }} }
            # Otherwise every new pod would create an admin key.
            - { name: CORPGRID_CREDENTIALS, value: none }
            # A pod must not start without these, because it would keep the grid's data in its temporary volume.
            {{- range list "DATABASE_URL" "REDIS_URL" "S3_ENDPOINT" "S3_BUCKET" "CORPGRID_SECRETS_KEY" }}
            - { name: {{ . }}, valueFrom: { secretKeyRef: { name: {{ quote $own.secret }}, key: {{ . }} } } }
            {{- end }}
          ports: [{ name: https, containerPort: 7070 }]
          # The first start of a new version migrates the database.
          startupProbe: { httpGet: { path: /healthz, port: https, scheme: HTTPS }, periodSeconds: 2, failureThreshold: 900 }
          livenessProbe: { httpGet: { path: /healthz, port: https, scheme: HTTPS }, timeoutSeconds: 10, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: https, scheme: HTTPS }, timeoutSeconds: 5, periodSeconds: 5 }
          resources: {{ toJson $own.resources }}
          volumeMounts: [{ name: data, mountPath: /data }]
          {{- include "corpgrid.unprivileged" . | nindent 10 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
  annotations: {{ toJson $own.service.annotations }}
spec:
  type: {{ $own.service.type }}
  selector: {{ $labels }}
  ports: [{ name: https, port: {{ $own.service.port }}, targetPort: https }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
{{- end }}
