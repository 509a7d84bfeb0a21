# docs/operate/kubernetes.md has the steps.

# The coordinator's image of deploy/Dockerfile. The autoscaler runs it too.
image: ''
imagePullSecrets: []
# The URL under which users and agents reach the grid.
url: ''

# A release has coordinators if `secret` is set.
coordinators:
  # A Secret with DATABASE_URL, REDIS_URL, S3_ENDPOINT, S3_BUCKET, CORPGRID_SECRETS_KEY and any other variables.
  secret: ''
  replicas: 2
  # Further options of `corpgrid up`.
  args: []
  resources:
    requests: { cpu: 500m, memory: 1536Mi }
  service: { type: ClusterIP, port: 7070, annotations: {} }
  # An existing service account, such as one with a role for S3.
  serviceAccountName: ''
  # Further volumes and their mounts, such as a Secret with a certificate authority.
  volumes: []
  volumeMounts: []
  # Further fields of the pod's spec.
  pod: {}

# A release has an autoscaler if `pool` is set.
agents:
  pool: ''
  # A Secret with CORPGRID_KEY, the key of the pool's autoscaler, and CORPGRID_PIN.
  secret: ''
  image: ''
  max: 10
  # `full` needs user namespaces and the Pod Security level `privileged`. `own` meets `restricted`, and serves a pool of one tenant.
  sandbox: full
  # For `full` with NVIDIA's GPUs: mounts the node's /proc in a folder that the agent cannot enter, and gives up `hostUsers: false`.
  hostProc: false
  # An AppArmor profile that the nodes have loaded. On Ubuntu 24.04, `full` needs `corpgrid-agent` of deploy/debian/apparmor-profile.
  appArmorProfile: ''
  idleExit: 5m
  lifetimeSeconds: 86400
  # A Job whose pod has not started by then is deleted.
  startTimeoutSeconds: 900
  # Further options of `corpgrid agent`, and further entries of its `env`.
  args: []
  env: []
  # As for the coordinators.
  serviceAccountName: ''
  volumes: []
  volumeMounts: []
  # An agent offers its limits, less a margin of memory.
  resources:
    limits: { cpu: 4, memory: 8Gi }
  # Further fields of the pod's spec, such as nodeSelector, tolerations and priorityClassName.
  pod: {}
