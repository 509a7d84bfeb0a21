# The autoscaler's command: creates job.json as a Job, and waits for at most $1 seconds until its agent runs.
# The token goes into a Secret that is deleted with the Job. No credential appears in a command line.
set -eu
account=${SERVICE_ACCOUNT_FOLDER:-/var/run/secrets/kubernetes.io/serviceaccount}
core=api/v1/namespaces/$(cat "$account/namespace")
jobs=apis/batch/${core#api/}/jobs
deadline=$(($(date +%s) + $1))

# api PATH [CURL OPTIONS] sets $reply.
api() {
  url=https://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT/$1
  shift
  reply=$(curl --silent --show-error --fail-with-body --max-time 30 --noproxy '*' --cacert "$account/ca.crt" --header @/dev/fd/3 "$@" "$url" 3<< END
Authorization: Bearer $(cat "$account/token")
END
  ) || { field .message >&2; return 1; }
}
field() { printf %s "$reply" | jq -r "$1"; }
fail() { printf '%s\n' "$@" >&2; exit 1; }

name=$(jq -r .metadata.generateName job.json)$(cut -c 1-8 /proc/sys/kernel/random/uuid)
api "$jobs?fieldValidation=Strict" --json "$(jq --arg name "$name" '.metadata.name = $name | .spec.template.spec.containers[0].envFrom = [{secretRef: {$name}}]' job.json)"
trap 'api "$jobs/$name?propagationPolicy=Background" --request DELETE' EXIT
field '{
  metadata: {name: .metadata.name, ownerReferences: [{apiVersion, kind} + (.metadata | {name, uid})]},
  stringData: (env | {CORPGRID_URL, CORPGRID_PIN, CORPGRID_TOKEN})
}' | api "$core/secrets" --json @-

# An agent that cannot enrol fails within its first minute.
running=0
while [ "$running" -lt 60 ]; do
  sleep 3
  phase=Unknown
  if api "$core/pods?labelSelector=job-name%3D$name"; then phase=$(field '.items[0].status.phase'); fi
  case $phase in
    Succeeded) break ;;
    Failed) fail "the pod of the Job $name has failed:" "$(field '.items[0].status | .. | .message? // empty')" ;;
    Running) running=$((running + 3)); continue ;;
  esac
  # The agent may have work by now, so its Job must stay.
  [ "$running" = 0 ] || break
  cause=$(field '.items[0].status | .. | .message? // empty') || true
  if [ "$phase" = null ] && api "$core/events?fieldSelector=involvedObject.name%3D$name,reason%3DFailedCreate"; then
    cause=$(field '.items[0].message // empty')
  fi
  case $cause in
    *PodSecurity*) fail "$cause" 'fix: give the namespace the Pod Security level privileged, or set agents.sandbox=own for a pool of one tenant' ;;
  esac
  [ "$(date +%s)" -lt "$deadline" ] || fail "the pod of the Job $name has not started within $1 s:" "$cause"
done
trap - EXIT
