import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { GridPlacement } from '#actors/placement/placement.protocol.ts';
import { isSamePerson, ownerOf } from '#contract/api/person.ts';
import { roughDuration } from '#contract/data/duration-text.ts';
import { HELD_BY_CALLERS } from '#contract/inference/model-server.ts';
import { shardCount } from '#contract/jobs/job-spec.ts';
import { isPrivateJob, isVisibleTo } from '#contract/jobs/private-job.ts';
import { reservationOf } from '#contract/jobs/requirements.ts';
import { shortId } from '#contract/jobs/short-id.ts';
import type { JobWait, Obstacle } from '#contract/jobs/why-pending.ts';
import type { Clock } from '#runtime/actor/host.ts';
import type { JobRow } from '#store/rows.ts';
import type { Store } from '#store/store.ts';

import { remediesText } from './explain-pending.ts';

const MAX_NAMED_JOBS = 3;
/** The most holders that are read. A holder is another job whose shards occupy the devices that suit the waiting job. */
const MAX_HOLDERS = 20;
const MAX_PRIORITY = 100;
const CACHE_MS = 10_000;
/** After a job has waited this long, its description no longer predicts a start. */
const PREDICTION_MS = 60_000;

const OBSTACLES: Readonly<Record<Obstacle, string>> = {
  share: 'with this job’s next shard, its owner would have more than a fair share of the machines',
  priority: 'running jobs of its tenant have a higher priority',
  progress:
    'long shards would lose their progress if they gave up their memory or GPU; ask for less, or ask their owner to save checkpoints',
  effects: 'shards with a network or secrets are interrupted only if their owner gave `--retries`',
  session: 'sessions are never interrupted; they end when they are idle, or when their owner cancels them',
  server: 'a model server is in use or kept loaded; an admin stops it with `corpgrid models unload`',
  callers: `${HELD_BY_CALLERS.cause}; ${HELD_BY_CALLERS.fix}`,
  pool: 'the machines’ pool forbids it; an admin allows it with `corpgrid pools set POOL --make-room on`',
};

interface KnownJob extends Pick<JobRow, 'id' | 'tenant' | 'submittedBy'> {
  readonly name: string;
  readonly priority: number;
  readonly shards: number;
  readonly cores: number;
  readonly limitSeconds: number;
}

/** Describes a job's place in the queue for the people of its tenant. */
export class JobQueue {
  readonly #store: Store;
  readonly #placement: GridPlacement;
  readonly #clock: Clock;
  #cache: { jobs: Map<string, KnownJob>; limitsOf?: Awaited<ReturnType<Store['personLimits']>>; until: number } = {
    jobs: new Map(),
    until: 0,
  };

  constructor(store: Store, placement: GridPlacement, clock: Clock) {
    this.#store = store;
    this.#placement = placement;
    this.#clock = clock;
  }

  /** Undefined unless other jobs run on the suitable devices. */
  async describe(id: string, waitedMs: number): Promise<Pick<JobWait, 'text' | 'ahead' | 'queue'> | undefined> {
    const blocks = await this.#placement.blocks({ job: id, shard: null, barred: new Map(), machineClass: null }, SLOW_ASK);
    const { holders: shardsByJob = new Map<string, number>(), ahead = [], obstacles } = blocks ?? {};
    const shardsOf = (job: string): number => shardsByJob.get(job) ?? 0;
    const holderIds = [...shardsByJob.keys()].filter((other) => other !== id).sort((a, b) => shardsOf(b) - shardsOf(a));
    const holders = await this.#readJobs(holderIds.slice(0, MAX_HOLDERS));
    const [job] = await this.#readJobs([id]);
    if (job === undefined || holders.length === 0) return undefined;
    const isVisible = (other: KnownJob): boolean => isVisibleTo(job.tenant, other.id, other.tenant) && !isPrivateJob(other.id);
    const visible = holders.filter(isVisible);
    const sumOf = (jobs: readonly KnownJob[]): number => jobs.reduce((sum, other) => sum + shardsOf(other.id), 0);
    // A job is named only if the jobs that the user may see have at least half of the running shards.
    const largest = 2 * sumOf(visible) >= sumOf(holders) ? visible[0] : undefined;
    const hidden = holders.some(({ tenant }) => tenant !== job.tenant) ? 'the jobs of another tenant' : 'transcriptions';
    const withShards = (other: KnownJob): string =>
      shardsOf(other.id) === 0
        ? `${titleOf(other)}, whose suspended shards keep their memory and GPUs`
        : `${titleOf(other)} with ${shardsOf(other.id)} of ${Math.max(other.shards, shardsOf(other.id))} shards running`;

    function listOf(jobs: readonly KnownJob[], total: number, textOf = titleOf): string {
      const named = jobs.filter(isVisible).slice(0, MAX_NAMED_JOBS).map(textOf);
      const rest = total - named.length;
      const areForeign = jobs.filter(({ tenant }) => tenant !== job?.tenant).length === rest;
      const others =
        rest === 1
          ? `1 ${areForeign ? 'job of another tenant' : 'other job'}`
          : `${rest} ${areForeign ? 'jobs of other tenants' : 'other jobs'}`;
      return [...named, ...(rest > 0 ? [others] : [])].join(', ');
    }

    const own = visible.filter((other) => isSamePerson(ownerOf(other), ownerOf(job)));
    const ownCores = own.reduce((sum, other) => sum + other.cores * shardsOf(other.id), 0);
    const people = new Set(holders.map((other) => JSON.stringify(ownerOf(other)))).size;
    const limitsOf = (this.#cache.limitsOf ??= await this.#store.personLimits());
    const advice = priorityAdvice(job, visible, shardsOf, limitsOf(ownerOf(job)).maxPriority);
    const isStartPredicted = obstacles?.length === 0 && waitedMs < PREDICTION_MS;
    const queue = {
      place: ahead.length + 1,
      ...(ahead.length > 0 && { ahead: listOf(await this.#readJobs(ahead.slice(0, MAX_NAMED_JOBS)), ahead.length) }),
      holders: listOf(holders, holderIds.length, withShards),
      // The person's own jobs are the only holders, or use enough cores for this job and at least an equal share of the shards.
      isBehindOwn: sumOf(own) > 0 && (people === 1 || (ownCores >= job.cores && sumOf(own) >= Math.floor(sumOf(holders) / people))),
      start: isStartPredicted ? predictedStart(ahead.length) : unknownStart(visible, visible.length === holderIds.length),
      obstacles: (obstacles ?? []).map((reason) => ({
        reason,
        text: OBSTACLES[reason] + (reason === 'share' || reason === 'priority' ? advice : ''),
      })),
    };
    const text = `behind ${largest === undefined ? hidden : titleOf(largest)}, in place ${queue.place} of the queue${remediesText(blocks)}`;
    return { text, ...(largest && { ahead: { id: largest.id, name: largest.name } }), queue };
  }

  async #readJobs(ids: readonly string[]): Promise<KnownJob[]> {
    if (this.#clock.now() >= this.#cache.until) this.#cache = { jobs: new Map(), until: this.#clock.now() + CACHE_MS };
    const { jobs } = this.#cache;
    for (const id of ids) {
      const row = jobs.has(id) ? null : await this.#store.findJob(id);
      if (row === null) continue;
      const { tenant, submittedBy, spec, priority } = row;
      jobs.set(id, {
        id,
        tenant,
        submittedBy,
        priority,
        name: spec.name,
        shards: shardCount(spec),
        cores: reservationOf(spec).cores,
        limitSeconds: row.timeLimitSeconds ?? spec.limits.timeoutSeconds,
      });
    }
    return ids.flatMap((id) => jobs.get(id) ?? []);
  }
}

/** Replaces backticks in the names, because clients show text between them as a command. */
function titleOf({ name, submittedBy }: KnownJob): string {
  return `${name} (${submittedBy})`.replaceAll(/[`\p{Cc}]/gu, '\ufffd');
}

function predictedStart(ahead: number): string {
  return `within about 20 s, when running shards make room for it${ahead === 0 ? '' : ', unless the jobs ahead take that room'}`;
}

function unknownStart(holders: readonly KnownJob[], areAllVisible: boolean): string {
  const whose = areAllVisible ? 'their time limit' : 'the time limit of those in its tenant';
  const limit = Math.max(0, ...holders.map(({ limitSeconds }) => limitSeconds));
  return `not known, because it waits for running shards to end${limit === 0 ? '' : `; ${whose} is ${roughDuration(limit)}`}`;
}

/** Names the lowest priority that outranks enough running cores of the job's tenant. */
function priorityAdvice(job: KnownJob, holders: readonly KnownJob[], shardsOf: (job: string) => number, limit = MAX_PRIORITY): string {
  let cores = 0;
  for (const { id, priority, cores: each } of holders.toSorted((a, b) => a.priority - b.priority)) {
    cores += each * shardsOf(id);
    if (cores >= job.cores && priority >= job.priority && priority < limit)
      return `; if it is urgent, raise its priority: \`corpgrid jobs ${shortId(job.id)} --priority ${priority + 1}\``;
  }
  return `; ${job.cores > 1 ? 'ask for fewer cores, or ' : ''}an admin can suspend running jobs`;
}
