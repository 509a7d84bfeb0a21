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
      restartPolicy: Never
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 120
      {{- /* A user namespace cannot map the host's /proc. */}}
      {{- if and $isFull (not $hasHostProc) }}
      hostUsers: false
      {{- end }}
      volumes: [{ name: data, emptyDir: {} }{{ if $hasHostProc }}, { name: host-proc, hostPath: { path: /proc } }{{ end }}]
      containers:
        - name: agent
          image: {{ required "set agents.image to the agent's image in your registry" $agents.image | quote }}
          args: {{ concat $args (ternary (list) (list "--sandbox" "own") $isFull) $agents.args | toJson }}
          env: {{ toJson $agents.env }}
          resources: {{ toJson $agents.resources }}
          volumeMounts: [{ name: data, mountPath: /data }{{ if $hasHostProc }}, { name: host-proc, mountPath: /root/proc }{{ end }}]
          terminationMessagePolicy: FallbackToLogsOnError
          {{- include "corpgrid.unprivileged" . | nindent 10 }}
            {{- if $isFull }}
            procMount: {{ if $hasHostProc }}Default{{ else }}Unmasked{{ end }}
            seccompProfile: { type: Unconfined }
            appArmorProfile: { type: Unconfined }
            {{- end }}
{{- end }}
