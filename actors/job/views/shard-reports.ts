import type { Services } from '#actors/services.ts';
import { usageOf } from '#contract/agent/attempt-report.ts';
import type { ShardAttachment, ShardReport } from '#contract/api/shard-reports.ts';
import { wasEntered } from '#contract/exec/entered.ts';
import { isSession } from '#contract/exec/session.ts';
import { type JobSpec, mapShardCount } from '#contract/jobs/job-spec.ts';
import { shardCommandOf, shardInputOf } from '#contract/jobs/shard-command.ts';
import type { TableRow } from '#contract/jobs/shard-table.ts';
import { policyOf } from '#contract/jobs/spec/job-policy.ts';
import type { ObjectRef } from '#contract/primitives.ts';
import type { DeliveredAttachment } from '#contract/receipts/receipt.ts';
import { evictOldest } from '#runtime/evict-oldest.ts';
import type { AttemptReportRow } from '#store/attempt-reports.ts';
import type { AttemptRow, JobRow, ShardRow, VoteRow } from '#store/rows.ts';
import { marksOf } from '#store/rules/attempt-rules.ts';

import { earlierRunOf } from '../earlier-runs.ts';
import { agreedPaths, attachmentsIn } from '../evidence/attachments.ts';
import { groupsByComparator } from '../evidence/read-evidence.ts';
import { originOf, provingVotes, type VoteSource } from '../evidence/proving-votes.ts';
import { TableRows } from '../attempts/table-rows.ts';
import { JoinedOutputs } from '../sessions/joined-outputs.ts';

/** A client pages through the shards of a job, and each page needs the index of the same table. */
const MAX_CACHED_TABLES = 8;

type Stores = Pick<
  Services<
    keyof VoteSource | 'shardsOf' | 'attemptsOf' | 'listDevices' | 'attemptReports' | 'checkpointsOf' | 'recordObjects' | 'sweepObjects'
  >,
  'store' | 'objects'
>;

interface Range {
  readonly from: number;
  readonly to: number;
}

/** Reads the input, the outcome and the resource usage of shards. */
export class ShardReports {
  readonly #services: Stores;
  readonly #tables = new Map<string, TableRows>();
  readonly #saved: JoinedOutputs;

  constructor(services: Stores, now: () => number) {
    this.#saved = new JoinedOutputs(services, now);
    this.#services = services;
  }

  /** @param withSaved whether to join the last saved files of a session, which copies all of them after each save */
  async of(job: JobRow, range: Range, withSaved = true): Promise<ShardReport[]> {
    const { store } = this.#services;
    const shards = await store.shardsOf(job.id, range);
    const [votes, attempts] = await Promise.all([provingVotes(store, job, range), store.attemptsOf(job.id, range)]);
    const devices = await store.listDevices([...votes, ...attempts].map(({ device }) => device));
    const jobs = new Set([job.id, ...votes.flatMap((vote) => (vote.signed === undefined ? vote.job : []))]);
    const usage = (await Promise.all(Array.from(jobs, (id) => store.attemptReports(id, range)))).flat();
    const hasAttachments = votes.some(({ attachment }) => attachment !== undefined);
    const groups = hasAttachments ? await groupsByComparator(this.#services.objects, job, votes) : null;
    const known = {
      attachments: attachmentsIn({ shards, votes, ...(groups && { groups }) }),
      votes: Map.groupBy(votes, ({ index }) => index),
      attempts: Map.groupBy(attempts, ({ index }) => index),
      usage: new Map(usage.map((row) => [row.attempt, row])),
      names: new Map(devices.map(({ id, name }) => [id, name])),
      saved: withSaved && policyOf(job.spec).savesWork && shards[0]?.output === null ? await this.#saved.of(job) : undefined,
    };
    const rows = this.#rowsOf(job);
    const reports: ShardReport[] = [];
    for (const shard of shards) {
      const row = rows === null || shard.index >= mapShardCount(job.spec) ? null : await rows.row(shard.index);
      const delivered = known.attachments.get(shard.index);
      const differs = delivered?.isUnverified === true && job.spec.outputs === undefined;
      reports.push(reportOf(job, shard, row, known, differs ? await agreedPaths(this.#services.objects, delivered) : undefined));
    }
    return reports;
  }

  #rowsOf({ id, spec }: JobRow): TableRows | null {
    if (!('table' in spec.shards)) return null;
    const rows = this.#tables.get(id) ?? new TableRows(this.#services.objects, spec.shards.table);
    this.#tables.delete(id);
    this.#tables.set(id, rows);
    evictOldest(this.#tables, MAX_CACHED_TABLES);
    return rows;
  }
}

interface Known {
  readonly attachments: ReadonlyMap<number, DeliveredAttachment<VoteRow>>;
  readonly votes: ReadonlyMap<number, readonly VoteRow[]>;
  readonly attempts: ReadonlyMap<number, readonly AttemptRow[]>;
  readonly usage: ReadonlyMap<number, AttemptReportRow>;
  readonly names: ReadonlyMap<string, string>;
  /** The last files of an interactive session. */
  readonly saved: ObjectRef | undefined;
}

/** The attempts that a shard's report may describe. A speculative copy counts as the last one only if it has failed. */
function attemptsByRole(attempts: readonly AttemptRow[]): Record<'failed' | 'running' | 'last', AttemptRow | undefined> {
  const failed = attempts.findLast(({ state }) => state === 'failed');
  const leased = attempts.filter(({ state }) => state === 'leased');
  const running = leased.find(({ suspendedAt }) => suspendedAt === undefined) ?? leased[0];
  return { failed, running, last: attempts.findLast((attempt) => attempt.copyOf === undefined || attempt === failed) };
}

function attachmentOf({ outputs }: JobSpec, { ref, vote, isUnverified }: DeliveredAttachment<VoteRow>): ShardAttachment {
  return {
    kind: outputs === undefined ? 'files' : 'stdout',
    ...ref,
    ...(vote.attachmentBytes && { base64: Buffer.from(vote.attachmentBytes).toString('base64') }),
    ...(isUnverified && { unverified: true }),
  };
}

function reportOf(job: JobRow, { index, state, output }: ShardRow, row: TableRow | null, known: Known, agreed?: string[]): ShardReport {
  const { id, spec } = job;
  const vote = known.votes.get(index)?.find((each) => each.refusal === null && each.output.sha256 === output?.sha256);
  const attempts = known.attempts.get(index) ?? [];
  const { failed, running, last } = attemptsByRole(attempts);
  const reported = attempts.flatMap((each) => (each.state === 'leased' ? (known.usage.get(each.fence.seq)?.progress ?? []) : []));
  // The report describes the accepted result, or else the failure that ended the shard, the running attempt, or the last one.
  const attempt = vote ?? (state === 'failed' ? failed : undefined) ?? running ?? last;
  const stored = attempt && known.usage.get(attempt.fence.seq);
  const failedOutput = output === null ? (known.saved ?? (failed && known.usage.get(failed.fence.seq)?.failedFiles)) : undefined;
  const keptStdout = failed?.failure?.keptStdout && known.saved === undefined ? failedOutput : undefined;
  const delivered = known.attachments.get(index);
  const { okExitCodes = [0] } = spec;
  const outputPatterns = spec.outputs && shardCommandOf(spec, index, row).outputs;
  return {
    shard: index,
    state,
    input: shardInputOf(spec, index, row),
    ...(attempt && attempts.length > 1 && { attempt: attempt.fence.seq }),
    device: attempt?.device ?? null,
    deviceName: attempt === undefined ? null : (known.names.get(attempt.device) ?? attempt.device),
    ...usageOf(stored),
    // A reused result has no report, and a restart can lose one.
    exitCode: stored?.exitCode ?? (output !== null && spec.run !== undefined && okExitCodes.length === 1 ? (okExitCodes[0] ?? null) : null),
    ...(output === null && running && { leasedAt: running.leasedAt, ...marksOf(running) }),
    progress: output !== null ? 1 : reported.length > 0 ? Math.max(...reported) : (stored?.progress ?? null),
    reason: output === null ? (failed?.reason ?? null) : null,
    ...(output === null && failed && { failure: failed.failure }),
    output,
    ...(vote?.bytes && { outputBase64: Buffer.from(vote.bytes).toString('base64') }),
    ...(outputPatterns && { outputPatterns }),
    ...(delivered && { attachment: { ...attachmentOf(spec, delivered), ...(agreed && { agreed }) } }),
    ...(keptStdout ? { attachment: { kind: 'stdout', ...keptStdout, unverified: true } } : failedOutput && { failedOutput }),
    ...(isSession(spec) && { session: true }),
    ...(attempt && wasEntered(job, index, attempt.fence) && { entered: true }),
    ...(vote && originOf(id, vote)),
    ...(vote && earlierRunOf(spec, vote.job) && { beforeChange: true }),
  };
}
