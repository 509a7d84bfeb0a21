import { isSession, RETURN_MS } from '../../exec/session.ts';

/** How the grid treats a job because it is a session or a model server. It is derived from the spec, and never stored. */
export interface JobPolicy {
  /** A person works in its attempt, so it has its own lane and share, goes before that person's other work, and is not copied or moved. */
  readonly isAttended: boolean;
  /** Only where the tenant and the machine allow `exec` may the job run. */
  readonly needsExec: boolean;
  /** Its files are saved while it runs. A new attempt continues with them, and a cancellation or the deadline delivers them. */
  readonly savesWork: boolean;
  readonly mayChangeTimeLimit: boolean;
  /** What `retry` does: it repeats shards, or continues the saved work even of a job that is done. */
  readonly retry: 'repeat' | 'continue' | 'refuse';
  /** Why its attempts never make room for other work, as `--why` names it; null if they may. */
  readonly interruptionBar: 'session' | 'server' | null;
  /** An attempt may use more memory than it has reserved, and its claim on the machine follows its use. */
  readonly growsMemory: boolean;
  /** How long an attempt may return after its device's lease has expired. Null: another one may start as soon as the link is lost. */
  readonly returnMs: number | null;
  /** Requests wait for its attempts. */
  readonly hasCallers: boolean;
  /** The jobs that call the model wait for it, so it takes no slot, waits in no device's queue, and shares their cores. */
  readonly servesModel: boolean;
  /** It may take the memory and GPUs of the attempts that call models. */
  readonly preemptsCallers: boolean;
}

const ORDINARY: JobPolicy = {
  isAttended: false,
  needsExec: false,
  savesWork: false,
  mayChangeTimeLimit: false,
  retry: 'repeat',
  interruptionBar: null,
  growsMemory: false,
  returnMs: null,
  hasCallers: false,
  servesModel: false,
  preemptsCallers: false,
};

const POLICIES = {
  ordinary: ORDINARY,
  session: {
    ...ORDINARY,
    isAttended: true,
    needsExec: true,
    savesWork: true,
    mayChangeTimeLimit: true,
    retry: 'continue',
    interruptionBar: 'session',
    growsMemory: true,
    returnMs: RETURN_MS,
  },
  server: {
    ...ORDINARY,
    retry: 'refuse',
    interruptionBar: 'server',
    growsMemory: true,
    returnMs: 0,
    hasCallers: true,
    servesModel: true,
    preemptsCallers: true,
  },
  serverBuild: { ...ORDINARY, servesModel: true },
} satisfies Record<string, JobPolicy>;

/** Returns a shared row, so a call allocates nothing. The SQL in store/postgres/ repeats `servesModel`, `savesWork` and `returnMs`. */
export function policyOf(spec: Readonly<Partial<Record<'publish' | 'server' | 'forServer', unknown>>>): JobPolicy {
  if (spec.server !== undefined) return POLICIES.server;
  if (spec.forServer === true) return POLICIES.serverBuild;
  return isSession(spec) ? POLICIES.session : POLICIES.ordinary;
}
