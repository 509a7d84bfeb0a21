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
      {{- mergeOverwrite (include "corpgrid.coordinator" . | fromYaml) (default (dict) $own.pod) | toYaml | nindent 6 }}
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
