import { requireJob } from '#actors/job/require-job.ts';
import { requireOwner } from '#actors/services/ownership/require-owner.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isOwnerOrAdmin } from '#contract/api/owner-check.ts';
import { isVerified } from '#contract/jobs/spec/trust.ts';
import type { PublishRequest } from '#contract/exec/publish.ts';
import type { ExecRefusal, ExecRequest, ExecStarted } from '#contract/exec/exec.ts';
import { SHARD_STATES } from '#contract/jobs/job-states.ts';
import { FULL_SANDBOX_HINT } from '#contract/pools/own-sandbox.ts';
import { type ErrorCode, GridError } from '#runtime/errors.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { DISPLACED } from '#store/history.ts';
import type { AttemptRow, JobRow } from '#store/rows.ts';
import { STARTED_SHARD_STATES, VOTING_ATTEMPT_STATES } from '#store/rules/shard-rules.ts';

import type { GatewayArgs } from '../context.ts';
import type { Serve } from '../http/router.ts';

/** A leased shard may be queued on its device, so this many are tried if the request names none. */
const MAX_CANDIDATE_SHARDS = 16;
const RUN_LOCALLY_FIX = '`corpgrid run --local --shell` runs the shard on your machine, with a shell after a failure';

const REFUSALS: Readonly<Record<ExecRefusal | 'offline' | 'displaced', readonly [ErrorCode, message: string, fix: string]>> = {
  forbidden: ['FORBIDDEN', 'the owner or an admin of the shard’s machine forbids exec', RUN_LOCALLY_FIX],
  'not-linux': ['CONFLICT', 'exec needs Linux, and the shard’s machine runs another system', '`corpgrid logs ID -f` follows its output'],
  'own-sandbox': ['FORBIDDEN', 'the shard’s machine has the sandbox grade "own", which allows no exec', FULL_SANDBOX_HINT],
  'not-running': [
    'CONFLICT',
    'the shard’s program is not running: it waits for a machine or its files, or has ended',
    'see `corpgrid logs ID`',
  ],
  suspended: ['CONFLICT', 'the shard is suspended: its machine is in use, on battery or too hot', 'try again when it has resumed or moved'],
  displaced: ['CONFLICT', `the shard is suspended: ${DISPLACED}`, 'try again when it has resumed or moved'],
  'proxy-port': ['BAD_REQUEST', 'the sandbox uses this port for the job’s own network access', 'let the program listen on another port'],
  offline: ['UNREACHABLE', 'the shard’s machine does not answer', 'try again'],
  busy: ['BUSY', 'the shard’s machine has too many exec sessions', 'close one, and try again'],
  unknown: ['NOT_FOUND', 'there is no such exec session: it was closed or idle, or its agent has restarted', 'start a new one'],
  'out-of-order': [
    'CONFLICT',
    'this is neither the last nor the next step of the session',
    'number reads and writes from 0, and repeat one while it is pending',
  ],
  ended: ['CONFLICT', 'the shard’s attempt has ended, and the command with it', 'see `corpgrid logs ID`'],
};

/** These refusals may end while the job runs. Their errors have the path `shard`. */
const TEMPORARY_REFUSALS: ReadonlySet<keyof typeof REFUSALS> = new Set(['not-running', 'suspended', 'displaced'] as const);

export function execRefusal(refusal: keyof typeof REFUSALS): GridError {
  const [code, message, fix] = REFUSALS[refusal];
  return new GridError(code, message, { fix, ...(TEMPORARY_REFUSALS.has(refusal) && { path: 'shard' }) });
}

function refuse(refusal: keyof typeof REFUSALS): never {
  throw execRefusal(refusal);
}

/** The device of a client's session, and the agent's name for it. That name depends on the key, so no other key can use the session. */
export function parseSession(id: string, { keyId }: Principal): { device: string; session: string } {
  return { device: id.slice(0, id.indexOf('.')), session: sha256Hex(Buffer.from(`${keyId} ${id}`)) };
}

type Published = Partial<Pick<PublishRequest, 'ports'>>;

/** Commands in the sandboxes of running shards, and their published ports. */
export function execRoutes(serve: Serve, { jobs, deviceService, services: { store }, randomId }: GatewayArgs): void {
  async function checkJob({ spec, tenant, state, finishedAt }: JobRow): Promise<void> {
    if ((await store.tenantPolicies()).get(tenant)?.forbidExec === true)
      throw new GridError('FORBIDDEN', `an admin has forbidden exec in the jobs of the tenant ${tenant}`, { fix: RUN_LOCALLY_FIX });
    if (spec.kind !== 'process' || spec.build !== undefined || spec.deployment !== undefined)
      throw new GridError('CONFLICT', 'exec supports only commands, not builds, deployments, modules or kernels', { fix: 'read its logs' });
    if (finishedAt !== null) throw new GridError('CONFLICT', `exec needs a running job, but the job is ${state}`, { fix: RUN_LOCALLY_FIX });
  }

  /** The first attempt whose agent would allow an exec, running ones first. This check keeps a refused exec from being recorded. */
  async function findRunning(job: string, shards: readonly number[], published: Published): Promise<AttemptRow> {
    let firstRefusal: keyof typeof REFUSALS = 'not-running';
    for (const index of shards) {
      const live = (await store.attemptsOf(job, index)).filter(({ state }) => VOTING_ATTEMPT_STATES.includes(state));
      for (const attempt of live.sort((a, b) => (a.suspendedAt ?? a.endedAt ?? 0) - (b.suspendedAt ?? b.endedAt ?? 0))) {
        const answer = await deviceService.exec(attempt.device, { fence: attempt.fence, ...published });
        if (answer !== null && answer.refusal === undefined && answer.pending !== true) return attempt;
        if (answer === null && attempt.state === 'leased' && published.ports !== undefined) firstRefusal = 'offline';
        if (firstRefusal === 'not-running') firstRefusal = attempt.reason === DISPLACED ? 'displaced' : (answer?.refusal ?? firstRefusal);
      }
    }
    return refuse(firstRefusal);
  }

  async function enter(
    id: string,
    { shard, ports, ...command }: ExecRequest & Published,
    by: Principal,
    scope: string | null,
  ): Promise<ExecStarted> {
    const published = ports === undefined ? {} : { ports };
    // This also refuses the job of a transcription, which is hidden from all keys.
    const { states } = await jobs.snapshot(id, scope);
    const job = await requireJob(store, id, scope);
    await checkJob(job);
    // Ports and home folders stay private in a tenant that shares its work.
    if (ports !== undefined) requireOwner(by, job.submittedBy, 'a port of this job', isOwnerOrAdmin);
    if (job.spec.continue === true) requireOwner(by, job.submittedBy, 'the home folder of this session', isOwnerOrAdmin);
    if ((shard ?? -1) >= states.length) throw new GridError('NOT_FOUND', `job ${id} has no shard ${shard}`, { path: 'shard' });
    const isStarted = (n: number): boolean => STARTED_SHARD_STATES.some((state) => state === SHARD_STATES[states[n] ?? 0]);
    const shards = shard === undefined ? [...states.keys()].filter(isStarted).slice(0, MAX_CANDIDATE_SHARDS) : [shard];
    const { device, index, fence } = await findRunning(id, shards, published);
    // The use of exec in this attempt is stored before the command can change anything.
    if (!job.entered?.some(({ attempt }) => attempt === fence.seq)) await jobs.markEntered(id, { shard: index, attempt: fence.seq });
    const session = `${device}.${randomId()}`;
    const runsAgain = isVerified(job.spec);
    const deviceName = (await store.findDevice(device))?.name ?? device;
    const start = { ...command, session: parseSession(session, by).session, runsAgain };
    const answer = await deviceService.exec(device, { fence, start, ...published });
    if (answer === null || answer.pending === true || answer.refusal !== undefined) refuse(answer?.refusal ?? 'offline');
    return { session, shard: index, deviceName, runsAgain };
  }

  serve('POST /api/jobs/:id/exec', ({ params, body, by, scope }) => enter(params.id, body, by, scope));
  serve('POST /api/jobs/:id/publish', ({ params, body, by, scope }) => enter(params.id, body, by, scope));

  serve('POST /api/exec/:session', async ({ params, body, by }) => {
    const { device, session } = parseSession(params.session, by);
    const answer = await deviceService.exec(device, { session, step: body });
    if (answer === null) return refuse((await store.findDevice(device)) === null ? 'unknown' : 'offline');
    return answer.refusal === undefined ? answer : refuse(answer.refusal);
  });
}
