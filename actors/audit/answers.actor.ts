import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { GenerationArgs } from '#actors/generation/generation-args.ts';
import type { GenerationResult } from '#actors/generation/generation-sink.ts';
import type { GenerationRef } from '#actors/generation/generation.protocol.ts';
import type { auditCoin } from '#actors/quorum/audit-coin.ts';
import type { Services } from '#actors/services.ts';
import { traitsOf } from '#contract/inference/model-settings.ts';
import type { AuditFinding } from '#contract/receipts/answer-receipt.ts';
import { defineActor, type Settled } from '#runtime/actor/actor.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import type { AnswerRow } from '#store/answers.ts';
import type { ReputationUpdate } from '#store/changes.ts';
import { isOwner } from '#store/principal.ts';
import type { DeviceRow } from '#store/rows.ts';

import { mismatchOf, isSignedBy, type SeenAnswer } from './answer-check.ts';
import { AnswersProtocol, type FinishedAnswer } from './answers.protocol.ts';
import { awaitedStatements } from './awaited-statements.ts';
import { disputed, engineOf, judge, toleranceBetween, whyNotMore, type Judgement, type Opinion, type Tolerance } from './judgement.ts';
import { auditTaskOf, compareAnswer, type Recomputed } from './recomputed.ts';
import { attribute, devicesOf } from './split-audit.ts';

/**
 * Checks, stores and audits the statements that devices sign about their completions. A client waits for none of this, unless it asked
 * for a quorum.
 *
 *   finished ──▶ checked ──▶ stored ──sampled──▶ audited by another device ──▶ right | wrong
 *      │                                            └─ wrong, by an untrusted device ──▶ audited again ──▶ right | wrong | disputed
 *      └─ not what it sent, or not its signature ──▶ refused, and its device is quarantined for the model
 *
 * A completion that cannot be checked is skipped. Sampling uses the grid's secret and happens after the receipt is stored, so a device
 * cannot predict which completions are audited. Only devices that have the model ready are asked. If none responds, the audit is retried
 * for up to a minute, and then the completion stays unaudited. A completion with a quorum is not sampled: as many other devices as needed
 * recompute it, and the requester learns how many agree. Receipts are buffered for at most FLUSH_MS. Audits that are open when a
 * coordinator stops are dropped.
 */
export interface AnswersArgs {
  readonly services: Services<'clusterSecret' | 'findDevice' | 'listDevices' | 'recordAnswers' | 'recordFinding'>;
  /** The share of completions that another device computes again, in [0, 1]. */
  readonly auditShare?: number | undefined;
  readonly coin: typeof auditCoin;
  readonly randomId: () => string;
  /** Runs a task on the model's other replicas. */
  readonly generate: (args: Omit<GenerationArgs, 'services' | 'usageLog' | 'answers' | 'attemptId'>) => GenerationRef;
}

/** An audit costs less than half as much as its completion. */
const AUDIT_SHARE = 0.05;
const FLUSH_MS = 200;
const MAX_ROWS = 1_000;
/** The limits for running and for waiting audits. Further audits are dropped, which means that the audit share is too high. */
const AT_ONCE = 2;
const MAX_WAITING = 256;
/** The delay before another audit when no device could recompute the completion. */
const RESTS_MS = [2_000, 15_000, 60_000];
/** The maximum number of devices that audit one completion. */
const MAX_OPINIONS = 3;

/** The outcome of an audit. */
interface Agreement {
  /** The number of agreeing devices, including the author. */
  readonly agree: number;
  readonly why: string;
}

/** A completion that waits for its audit. */
interface Due {
  readonly answer: FinishedAnswer;
  /** How many times no device could recompute it. */
  readonly failedTries: number;
}

/** The account for audits that no client requested. */
const ACCOUNT = { tenant: 'grid', apiKey: 'audits' };

export const answersActor = defineActor({
  protocol: AnswersProtocol,
  mailbox: { capacity: 65_536 },
  async start(context, { services, auditShare = AUDIT_SHARE, coin, randomId, generate }: AnswersArgs) {
    const secret = await services.retrying(() => services.store.clusterSecret());
    const isAudited = coin(secret, auditShare);
    const devices = new Map<string, DeviceRow>();
    let fresh: FinishedAnswer[] = [];
    let rows: { readonly row: AnswerRow; readonly answer: FinishedAnswer }[] = [];
    const waiting: Due[] = [];
    let delayed = 0;
    let inFlight = 0;

    async function deviceOf(id: string, refresh = false): Promise<DeviceRow | null> {
      const known = devices.get(id);
      if (known !== undefined && !refresh) return known;
      const row = await services.store.findDevice(id);
      if (row !== null) devices.set(id, row);
      return row;
    }

    /** Checks the signed statement, and returns its problem or the device's key. Null if it can never be checked. */
    async function check({ id, receipt, seen }: FinishedAnswer): Promise<{ problem: string } | { publicKey: string } | null> {
      try {
        const problem = mismatchOf(receipt, seen);
        if (problem !== null) return { problem };
      } catch (error) {
        services.log.error({ error, answer: id, device: seen.device }, 'completion receipt skipped: it cannot be checked');
        return null;
      }
      for (const refresh of [false, true]) {
        const device = await deviceOf(seen.device, refresh);
        if (device !== null && isSignedBy(receipt, device.publicKey)) return { publicKey: device.publicKey };
      }
      return { problem: 'the signature on its completion is not its own' };
    }

    async function write(): Promise<void> {
      while (fresh.length > 0) {
        const [answer] = fresh;
        if (answer === undefined) break;
        const checked = await check(answer);
        if (checked === null) tell(answer, 0, 'it cannot be checked');
        else if ('problem' in checked) await refuse(answer, checked.problem);
        else rows.push({ row: rowOf(answer, checked.publicKey, context.clock.wall()), answer });
        fresh.shift();
      }
      while (rows.length > 0) {
        const batch = rows.slice(0, MAX_ROWS);
        await services.store.recordAnswers(batch.map(({ row }) => row));
        rows = rows.slice(batch.length);
        for (const { answer } of batch) {
          if (answer.receipt.statement.images !== undefined) tell(answer, 1, 'no engine can recompute a completion with images');
          else if (answer.quorum !== undefined) context.pipe(audit(answer), (result) => judged(answer, result));
          else if (isAudited(answer.id, 0)) enqueue({ answer, failedTries: 0 });
        }
      }
    }

    function tell({ quorum }: FinishedAnswer, agree: number, why: string): void {
      quorum?.asker.judged({ agree, why });
    }

    async function refuse(answer: FinishedAnswer, problem: string): Promise<void> {
      const { id, seen, pool } = answer;
      tell(answer, 0, problem);
      services.log.warn({ answer: id, device: seen.device, problem }, 'completion receipt refused');
      await updateReputation(id, null, seen.model, [{ device: seen.device, kind: 'quarantine', why: problem }]);
      pool.judged();
    }

    async function updateReputation(
      answer: string,
      finding: AuditFinding | null,
      app: string,
      updates: readonly ReputationUpdate[],
    ): Promise<void> {
      const text = finding === null ? null : JSON.stringify(finding);
      await services.store.recordFinding({ answer, finding: text, reputationUpdates: { app, updates }, at: context.clock.wall() });
    }

    let writing: Promise<void> | null = null;
    /** Only one write runs at a time, and it takes all pending rows. */
    async function writeSoon(): Promise<void> {
      writing ??= write().finally(() => (writing = null));
      await writing.catch((error: unknown) =>
        services.log.warn({ error, waiting: fresh.length + rows.length }, 'completion receipts are not stored yet'),
      );
    }

    function enqueue(due: Due): void {
      if (waiting.length >= MAX_WAITING) waiting.shift();
      waiting.push(due);
      next();
    }

    function next(): void {
      while (inFlight < AT_ONCE) {
        const due = waiting.shift();
        if (due === undefined) return;
        inFlight += 1;
        context.pipe(audit(due.answer), (result) => {
          inFlight -= 1;
          if (!result.ok) notMade(due.answer, result.error);
          if (!result.ok || result.value === null) rest(due);
          next();
        });
      }
    }

    function rest({ answer, failedTries }: Due): void {
      const ms = RESTS_MS[failedTries];
      if (ms === undefined || delayed >= MAX_WAITING) return;
      delayed += 1;
      context.after(ms, () => {
        delayed -= 1;
        enqueue({ answer, failedTries: failedTries + 1 });
      });
    }

    function judged(answer: FinishedAnswer, result: Settled<Agreement | null>): void {
      if (result.ok) return tell(answer, result.value?.agree ?? 1, result.value?.why ?? whyNotMore([]));
      notMade(answer, result.error);
      tell(answer, 1, 'the other auditors could not be asked');
    }

    function notMade(answer: FinishedAnswer, error: unknown): void {
      services.log.warn({ error, answer: answer.id }, 'the audit could not be run');
    }

    /** Null when no device could recompute it. */
    async function audit(answer: FinishedAnswer): Promise<Agreement | null> {
      const { id, seen, quorum } = answer;
      const opinions: Opinion[] = [];
      const confirmations = (): number => opinions.filter(({ right }) => right).length;
      const wanted = (quorum?.devices ?? 1) - 1;
      const authors = devicesOf(seen.device, answer.receipt.statement.stages, seen.routes?.flat());
      let judgement: Judgement | null = null;
      while (opinions.length < MAX_OPINIONS) {
        const opinion = await ask(
          answer,
          await withOwners(answer, [...authors, ...opinions.flatMap(({ auditor, team }) => team ?? auditor)]),
        );
        if (opinion === null) break;
        opinions.push(opinion);
        judgement = judge(seen.device, opinions);
        if (judgement !== null && (judgement.verdict !== 'right' || confirmations() >= wanted)) break;
      }
      if (opinions.length === 0) return null;
      const { verdict, why, ...found } = judgement ?? disputed(opinions);
      const teams = new Map(opinions.flatMap(({ auditor, team }) => (team === undefined ? [] : [[auditor, team] as const])));
      if (authors.length > 1) teams.set(seen.device, authors);
      const trusted = await trustedAmong([...teams.values()].flat());
      const { updates: reputationUpdates, suspects } = attribute(found.reputationUpdates, teams, (device) => trusted.includes(device));
      if (suspects.length > 0) {
        services.log.warn({ answer: id, suspects }, 'a split replica computed a wrong result, and the stage is unknown');
        answer.pool.suspect(suspects);
      }
      const auditors = opinions.map((opinion) => opinion.auditor);
      if (verdict !== 'right') services.log.warn({ answer: id, device: seen.device, auditors, why }, 'completion audited');
      const finding: AuditFinding = { verdict, why: why.slice(0, 2000), auditors, at: context.clock.wall() };
      await services.retrying(() => updateReputation(id, finding, seen.model, reputationUpdates));
      if (reputationUpdates.some((update) => update.kind === 'strike')) answer.pool.judged();
      if (verdict !== 'right') return { agree: 1, why };
      const agree = 1 + confirmations();
      return { agree, why: agree > wanted ? why : whyNotMore(opinions) };
    }

    /** Reads the devices again, because an admin may have withdrawn the trust. */
    async function trustedAmong(ids: readonly string[]): Promise<string[]> {
      const found = await Promise.all(ids.map((device) => deviceOf(device, true)));
      return found.flatMap((row) => (row?.trusted === true ? [row.id] : []));
    }

    /**
     * The devices to exclude: those that have given an opinion, and for a quorum the other devices of their owners, except trusted ones.
     */
    async function withOwners({ quorum }: FinishedAnswer, signedBy: readonly string[]): Promise<readonly string[]> {
      if (quorum === undefined) return signedBy;
      const all = await services.store.listDevices();
      const owners = new Set(all.flatMap(({ id, principal }) => (signedBy.includes(id) && isOwner(principal) ? principal : [])));
      const silent = all.filter(({ id, principal, trusted }) => owners.has(principal) && !trusted && !signedBy.includes(id));
      return [...signedBy, ...silent.map(({ id }) => id)];
    }

    /** Asks another device, preferably one with the same engine, which allows a tighter tolerance. Null if no other device can. */
    async function ask(answer: FinishedAnswer, notOn: readonly string[]): Promise<Opinion | null> {
      const { receipt, seen, pool } = answer;
      // Read the device again: it may have registered GPUs since it was first seen.
      const gpus = (await deviceOf(seen.device, true))?.capabilities?.gpus ?? [];
      const engine = engineOf(receipt.statement.engine, gpus);
      const { replicas } = await pool.report(undefined, SLOW_ASK);
      const unlike = replicas
        .filter((replica) => replica.state !== 'ready' || replica.engine !== engine || replica.cpuBytes !== undefined)
        .map(({ device }) => device);
      // The tolerance depends on the auditor's replica, which may have been loaded for this audit.
      const tolerance = async ({ device: auditor, stages }: GenerationResult): Promise<Tolerance> => {
        const now = await pool.report(undefined, SLOW_ASK);
        const replica = now.replicas.find(({ device, state }) => device === auditor && state === 'ready');
        const isOffloaded = replica?.cpuBytes !== undefined || (engine !== null && traitsOf(receipt.statement.engine).isOffloaded);
        // The engines of stages from before a coordinator's restart are unknown.
        const isMixed =
          seen.routes?.[0]?.length === 0 || [...(seen.routes?.flat() ?? []), ...(stages ?? [])].some((one) => one.engine !== engine);
        return toleranceBetween(engine, replica?.engine, isOffloaded || isMixed);
      };
      const closely = unlike.length === 0 ? null : await compute(answer, { notOn: [...notOn, ...unlike], readyOnly: true }, tolerance);
      return closely ?? compute(answer, { notOn, readyOnly: answer.quorum === undefined }, tolerance);
    }

    async function compute(
      { receipt, seen, modelName, pool, tenant, pools, quorum }: FinishedAnswer,
      { notOn, readyOnly }: { readonly notOn: readonly string[]; readonly readyOnly: boolean },
      toleranceOf: (audit: GenerationResult) => Promise<Tolerance>,
    ): Promise<Opinion | null> {
      const { promise, resolve } = Promise.withResolvers<GenerationResult | null>();
      let gaps: number[] = [];
      let prompt: string | undefined;
      let texts: Recomputed['texts'];
      generate({
        generation: randomId(),
        model: modelName,
        modelFile: seen.model,
        pool,
        work: { task: auditTaskOf(seen, receipt.statement) },
        usage: quorum === undefined ? ACCOUNT : { tenant, apiKey: quorum.apiKey },
        tenant,
        pools,
        notOn,
        readyOnly,
        // No client waits for an audit, so it never preempts another generation.
        ...(quorum === undefined && { priority: -1 }),
        sink: {
          // An opinion comes from one device, so the audit restarts after a move.
          started() {
            gaps = [];
            prompt = undefined;
            texts = undefined;
          },
          text() {},
          values(values) {
            for (const gap of values.gaps ?? []) gaps.push(gap);
            prompt ??= values.prompt;
            texts ??= values.texts;
          },
          ended: (end) => resolve(end.finish === 'cancelled' ? null : end),
          failed: () => resolve(null),
          refused: () => resolve(null),
        },
      });
      const end = await promise;
      if (end === null) return null;
      const { device: auditor, promptTokens: tokens } = end;
      const team = devicesOf(auditor, end.stages);
      // An excluded device may have replaced a stage of the auditor during the audit.
      if (team.some((device) => device !== auditor && notOn.includes(device))) return null;
      // Some chat templates include the date, so a different prompt for a completion from another day proves nothing.
      if (receipt.statement.prompt !== prompt && dayOf(seen.began) !== dayOf(context.clock.wall())) return null;
      const contextSize = contextSizeAt(await deviceOf(seen.device), seen);
      const found = compareAnswer({ ...seen, contextSize }, receipt.statement, { gaps, prompt, texts, tokens }, await toleranceOf(end));
      return { auditor, ...(team.length > 1 && { team }), trusted: (await trustedAmong(team)).length === team.length, ...found };
    }

    context.every(FLUSH_MS, writeSoon);
    context.onStop(writeSoon);
    const awaited = awaitedStatements(context);

    return {
      ...awaited.handlers,
      finished: (answer) => void fresh.push(answer),
      // Pending rows stay in memory while the database is unavailable, and a crash of this actor would lose them.
      flush(id) {
        awaited.holdFor(id);
        return refuseWhileUnavailable(async () => {
          await writing?.catch(() => {});
          await write();
        });
      },
    };
  },
});

/** A device that has the model's file itself may serve it with a smaller context than others do. */
function contextSizeAt(device: DeviceRow | null, { model, contextSize }: SeenAnswer): number | undefined {
  const own = device?.capabilities?.models.find(({ sha256 }) => sha256 === model);
  return own === undefined ? contextSize : Math.min(own.contextSize, contextSize ?? Infinity);
}

/** The day in UTC, as inference hosts count it. */
function dayOf(at: number): number {
  return Math.floor(at / 86_400_000);
}

function rowOf({ id, tenant, modelName, receipt, seen }: FinishedAnswer, publicKey: string, at: number): AnswerRow {
  const { statement, signature } = receipt;
  return { id, tenant, modelName, device: seen.device, publicKey, statement: JSON.stringify(statement), signature, at, finding: null };
}
