/** What the actors of each protocol do. */
const PURPOSES: Readonly<Record<string, string>> = {
  answers: 'stores and audits the receipts of completions',
  deployment: 'the workers and messages of one deployment',
  deployments: 'runs this coordinator’s deployments',
  device: 'the session of one connected device',
  devices: 'enrols devices, and supervises their sessions',
  entities: 'runs the jobs of this coordinator’s partitions',
  exports: 'serves actors to other coordinators',
  feed: 'sends live updates to clients',
  generation: 'one open completion',
  history: 'records the charts and availability',
  hub: 'pulls models from Hugging Face and URLs',
  job: 'the state and progress of one job',
  jobs: 'routes messages to jobs',
  keeper: 'deletes expired jobs, objects and records',
  'model-pool': 'the replicas and the queue of one model',
  models: 'keeps the list of models',
  notices: 'delivers webhooks and mail',
  placement: 'assigns shards to devices',
  quorum: 'counts the votes of one job',
  schedules: 'starts the runs of schedules',
  shard: 'tracks the attempts of one job',
  tenant: 'API keys and enrolment tokens',
  usage: 'records token usage',
  waker: 'wakes sleeping machines for waiting work',
};

/** The API and the metrics keep these protocols' released names. */
const NAMES: Readonly<Record<string, string>> = { hub: 'model-download', keeper: 'retention' };

/** A kind is a path of protocol names, such as `devices/device`. */
const protocolOf = (kind: string): string => kind.slice(kind.lastIndexOf('/') + 1);

/** The name shown for a kind or a protocol. */
export function nameOfKind(kind: string): string {
  return NAMES[protocolOf(kind)] ?? protocolOf(kind);
}

export function purposeOfKind(kind: string): string | null {
  return PURPOSES[protocolOf(kind)] ?? null;
}

/** The name to show beside an actor's path, if the path does not explain itself. */
export function aliasOfPath(path: string): string | null {
  return NAMES[path.slice(1)] ?? null;
}
