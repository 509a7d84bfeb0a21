{{- define "corpgrid.labels" -}}
{ app.kubernetes.io/name: corpgrid, app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}, app.kubernetes.io/component: {{ last . }} }
{{- end }}

{{- define "corpgrid.pod" -}}
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
# A Service named corpgrid would otherwise set CORPGRID_ variables.
enableServiceLinks: false
securityContext: { runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, seccompProfile: { type: RuntimeDefault } }
{{- end }}

{{- define "corpgrid.unprivileged" -}}
securityContext:
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Further entries of a list in brackets. */}}
{{- define "corpgrid.more" -}}
{{ range . }}, {{ toJson . }}{{ end }}
{{- end }}

{{- define "corpgrid.image" -}}
{{ required "set image to the coordinator's image in your registry" .Values.image | quote }}
{{- end }}

{{- define "corpgrid.url" -}}
{{ required "set url to the URL under which users and agents reach the grid" .Values.url | quote }}
{{- end }}

{{/* files/start-agent.sh adds the name, and the Secret with the token. */}}
{{- define "corpgrid.job" -}}
{{- $agents := .Values.agents -}}
{{- $isFull := eq $agents.sandbox "full" -}}
{{- $hasHostProc := and $isFull $agents.hostProc -}}
{{- $args := list "--idle-exit" $agents.idleExit "--lifetime" (printf "%ds" (int $agents.lifetimeSeconds)) -}}
apiVersion: batch/v1
kind: Job
metadata:
  generateName: {{ .Release.Name | trunc 45 }}-agent-
  labels: {{ include "corpgrid.labels" (list . "agent") }}
spec:
  # The token works only once.
  backoffLimit: 0
  activeDeadlineSeconds: {{ add $agents.startTimeoutSeconds $agents.lifetimeSeconds }}
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {{ include "corpgrid.labels" (list . "agent") }}
    spec:
      {{- include "corpgrid.pod" . | nindent 6 }}
      {{- with $agents.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      restartPolicy: Never
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 1800
      {{- /* A user namespace cannot map the host's /proc. */}}
      {{- if and $isFull (not $hasHostProc) }}
      hostUsers: false
      {{- end }}
      volumes: [{ name: data, emptyDir: {} }{{ if $hasHostProc }}, { name: host-proc, hostPath: { path: /proc } }{{ end }}{{ include "corpgrid.more" $agents.volumes }}]
      containers:
        - name: agent
          image: {{ required "set agents.image to the agent's image in your registry" $agents.image | quote }}
          args: {{ concat $args (ternary (list) (list "--sandbox" "own") $isFull) $agents.args | toJson }}
          env: {{ toJson $agents.env }}
          resources: {{ toJson $agents.resources }}
          volumeMounts: [{ name: data, mountPath: /data }{{ if $hasHostProc }}, { name: host-proc, mountPath: /root/proc }{{ end }}{{ include "corpgrid.more" $agents.volumeMounts }}]
          terminationMessagePolicy: FallbackToLogsOnError
          {{- include "corpgrid.unprivileged" . | nindent 10 }}
            {{- if $isFull }}
            procMount: {{ if $hasHostProc }}Default{{ else }}Unmasked{{ end }}
            seccompProfile: { type: Unconfined }
            {{- end }}
            {{- if $agents.appArmorProfile }}
            appArmorProfile: { type: Localhost, localhostProfile: {{ quote $agents.appArmorProfile }} }
            {{- else if $isFull }}
            appArmorProfile: { type: Unconfined }
            {{- end }}
{{- end }}

{{- define "corpgrid.coordinator" -}}
{{- $own := .Values.coordinators -}}
{{ include "corpgrid.pod" . }}
{{- with $own.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
automountServiceAccountToken: false
terminationGracePeriodSeconds: 60
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{ include "corpgrid.labels" (list . "coordinator") }}
volumes: [{ name: data, emptyDir: {} }{{ include "corpgrid.more" $own.volumes }}]
containers:
  - name: coordinator
    image: {{ include "corpgrid.image" . }}
    args: {{ concat (splitList " " "up --data /data/grid --listen 0.0.0.0 --tls auto --advertise https://$(POD_IP):7070") $own.args | toJson }}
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
    volumeMounts: [{ name: data, mountPath: /data }{{ include "corpgrid.more" $own.volumeMounts }}]
    {{- include "corpgrid.unprivileged" . | nindent 4 }}
{{- end }}
