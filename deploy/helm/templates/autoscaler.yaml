{{- if .Values.agents.pool }}
{{- $agents := .Values.agents }}
{{- $name := printf "%s-autoscaler" .Release.Name }}
{{- $labels := include "corpgrid.labels" (list . "autoscaler") }}
{{- if and (eq $agents.sandbox "full") (semverCompare "<1.33.0-0" .Capabilities.KubeVersion.Version) }}
{{- fail "the full sandbox needs Kubernetes 1.33 or newer; for a pool of one tenant, set agents.sandbox=own" }}
{{- end }}
{{- $job := include "corpgrid.job" . | fromYaml }}
{{- $_ := mergeOverwrite $job.spec.template.spec $agents.pod }}
{{- $files := dict "job.json" (toJson $job) "start-agent.sh" (.Files.Get "files/start-agent.sh") }}
apiVersion: v1
kind: ConfigMap
metadata: { name: {{ $name }}, labels: {{ $labels }} }
data: {{- toYaml $files | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: {{ $name }}, labels: {{ $labels }} }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: {{ $name }}, labels: {{ $labels }} }
rules:
  - { apiGroups: [batch], resources: [jobs], verbs: [create, delete] }
  - { apiGroups: [''], resources: [secrets], verbs: [create] }
  - { apiGroups: [''], resources: [pods, events], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: {{ $name }}, labels: {{ $labels }} }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: {{ $name }}, labels: {{ $labels }} }
spec:
  replicas: 1
  strategy: { type: Recreate }
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
      # A restart makes the autoscaler forget the size of its earlier machines.
      annotations: { checksum/files: {{ toJson $files | sha256sum | quote }} }
    spec:
      {{- include "corpgrid.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      volumes: [{ name: files, configMap: { name: {{ $name }} } }]
      containers:
        - name: autoscaler
          image: {{ include "corpgrid.image" . }}
          workingDir: /etc/corpgrid
          {{- $seconds := int $agents.startTimeoutSeconds }}
          # The token outlasts the wait for the pod, because the agent needs a moment to enrol.
          args: [pools, autoscale, {{ quote $agents.pool }}, --max, '{{ $agents.max }}', --start-timeout, {{ add $seconds 60 }}s, '--', sh, start-agent.sh, '{{ $seconds }}']
          envFrom: [{ secretRef: { name: {{ required "set agents.secret to a Secret with CORPGRID_KEY and CORPGRID_PIN" $agents.secret | quote }} } }]
          env: [{ name: CORPGRID_URL, value: {{ include "corpgrid.url" . }} }]
          resources:
            requests: { cpu: 100m, memory: 256Mi }
          volumeMounts: [{ name: files, mountPath: /etc/corpgrid }]
          {{- include "corpgrid.unprivileged" . | nindent 10 }}
{{- end }}
