import { MAX_SIGNING_MS } from '#actors/audit/answers.protocol.ts';
import type { SeenAnswer } from '#actors/audit/answer-check.ts';
import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { stagesOf } from '#contract/inference/split-plan.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { AnyRef } from '#runtime/actor/ref.ts';
import { type ErrorCode, GridError } from '#runtime/errors.ts';

import { type Attempt, newAttempt, seenOf } from './attempt.ts';
import { Deadline } from './deadline.ts';
import type { GenerationArgs } from './generation-args.ts';
import { sealNote } from './generation-note.ts';
import type { GenerationResult } from './generation-sink.ts';
import {
  aboutTokens,
  asOlderAgentsDo,
  chargeable,
  type Failure,
  LIMITS,
  maxValuesOf,
  pauseBefore,
  requestAt,
  withoutReasoning,
} from './generation-work.ts';
import { GenerationProtocol } from './generation.protocol.ts';
import { AttemptHistory, isDelivered, isEngineLoss, type Phase, type Signing, stepAfterFailure } from './generation.state.ts';
import { ReplicaRequest } from './replica-request.ts';
import { TokenLog } from './token-log.ts';

/** Progress reports without output extend the first-token timeout to at most this multiple. */
const MAX_TIMEOUT_EXTENSION = 10;

interface Replica {
  readonly device: string;
  readonly ref: DeviceRef;
  readonly pool: ModelPoolRef;
}

type ReportedEnd = Pick<SeenAnswer, 'outcome' | 'routes'> & Pick<GenerationResult, 'promptTokens' | 'completionTokens' | 'cachedTokens'>;

/** `cancel`: the attempt may still be running on its device. */
type AttemptState = 'cancel' | 'stopped';

/**
 * One open completion; generation.state.ts describes its phases. Whatever reached the sink is in the token log, in order and without a gap.
 *
 * At most `moves` attempts follow lost ones, and as many follow attempts that were left. Usage is recorded once, at the end. Nothing is
 * persisted: an agent keeps the log of each open generation with a sealed note, from which the next coordinator starts in `generating`.
 */
export const generationActor = defineActor({
  protocol: GenerationProtocol,
  mailbox: { capacity: 8_192 },
  start(context, args: GenerationArgs) {
    const { generation, pool, sink, model, tenant = args.usage.tenant, quorum = 1 } = args;
    const askedAt = context.clock.now();
    const limits = { ...LIMITS, ...args.limits };
    let phase: Phase = { name: 'waiting' };
    /** The work is adapted to older agents, and the model's file may be replaced, until the first output. */
    let { work, modelFile } = args;
    const log = new TokenLog(args.shown !== undefined);
    const history = new AttemptHistory(args.notOn ?? []);
    const replicaRequest = new ReplicaRequest(context.self, args, watchEnd);
    const deadline = new Deadline({ now: () => context.clock.now(), after: (ms, run) => context.after(ms, run) });
    /** Used until a device reports the real number. */
    const estimatedPromptTokens = aboutTokens(
      'task' in work ? work.task : [work.request.messages, work.request.prompt, work.request.toolUse],
    );

    expectReplica('no replica had free capacity in time');
    const forgetCleanup = context.onStop(() => {
      replicaRequest.withdraw();
      releaseAttempt('cancel');
    });
    if (args.revived === undefined) requestReplica();
    else resume(args.revived);

    function current(): Attempt | undefined {
      return phase.name === 'generating' ? phase.attempt : undefined;
    }

    /** A termination overtakes queued messages, so it is queued behind them. */
    function watchEnd(ref: AnyRef): () => void {
      return context.watch(ref, () => void context.self.gone(ref));
    }

    function firstTokenTimeoutMs(): number {
      return limits.firstTokenMs + (estimatedPromptTokens + log.tokens.length) * limits.readTokenMs;
    }

    /** The error is UNREACHABLE because no device has failed: a caller that can wait may find a replica later. */
    function expectReplica(otherwise: string): void {
      deadline.within(limits.loadMs, () => fail(otherwise, 'UNREACHABLE'));
    }

    function expectOutput(ms: number): void {
      deadline.within(ms, onSilence);
    }

    function onSilence(): void {
      lose({ code: 'HOST_SILENT', reason: 'the replica stopped answering', promptTokens: 0 }, 'cancel');
    }

    /** The device is computing, but has no output yet. */
    function onProgress(): void {
      deadline.prolong(firstTokenTimeoutMs(), MAX_TIMEOUT_EXTENSION * firstTokenTimeoutMs());
    }

    function requestReplica(): void {
      if (isDelivered(phase)) return;
      const attempt = current();
      const admission = replicaRequest.send([...history.excluded, ...(attempt ? [attempt.device] : [])], attempt?.leaving === 'for idle');
      if (admission === 'accepted' || attempt !== undefined) return;
      if (admission === 'full') fail('the model is overloaded', 'BUSY');
      else fail('no device serves the model any more', 'UNREACHABLE');
    }

    /** Looks for another replica while the attempt continues. */
    function leave(id: string, leaving: Attempt['leaving']): void {
      const attempt = current();
      if (attempt?.id !== id || history.left >= limits.moves || log.lacksTokens) return;
      attempt.leaving = leaving;
      requestReplica();
    }

    function enter(id: string, began: number, { device, ref, pool: from }: Replica): void {
      history.started += 1;
      const position = { tokensFrom: log.tokens.length, textFrom: log.textLength };
      phase = { name: 'generating', attempt: newAttempt({ id, began, device, ref, unwatch: watchEnd(ref), pool: from, ...position }) };
      expectOutput(firstTokenTimeoutMs());
    }

    function begin(replica: Replica): void {
      if (log.tokens.length > 0 && !log.startsWithReasoning) work = withoutReasoning(work);
      const id = history.started === 0 ? generation : args.attemptId();
      enter(id, context.clock.wall(), replica);
      // An audit is one device's opinion, so the results of an earlier device do not count.
      if ('task' in work && work.task.kind === 'audit') log.values = 0;
      sink.started(replica.device);
      const order = { generation: id, model, tenant, owner: context.self };
      const admission =
        'task' in work
          ? replica.ref.compute({ ...order, task: work.task })
          : replica.ref.generate({
              ...order,
              request: requestAt(work.request, log.tokens, log.textLength),
              home: pool,
              receipt: args.answers !== null,
              announceEnd: args.answers !== null && quorum === 1,
              ...noteFor(id),
            });
      if (admission !== 'accepted') onDeviceLost();
    }

    /** Continues an attempt of an earlier coordinator. The note has the output before that attempt, and the device repeats the rest. */
    function resume({ note, ...replica }: NonNullable<GenerationArgs['revived']>): void {
      history.lost = note.moves;
      for (const { tokens, text, logprobs = [] } of note.pieces) log.add(tokens, text, logprobs);
      log.earlierText = note.pieces.map(({ text }) => text).join('');
      enter(note.attempt, 0, replica);
      const { device, ref } = replica;
      replica.pool.adopt({ device, ref, owner: context.self, key: args.usage.apiKey, priority: args.priority });
      sink.started(device);
      for (const { tokens, text, logprobs = [] } of note.pieces) sink.text(text, tokens.length, logprobs);
    }

    /** The note from which another coordinator can resume the attempt. */
    function noteFor(id: string): { note?: string } {
      const { shown, usage, coordinator } = args;
      if (shown === undefined || !('request' in work)) return {};
      const state = {
        generation,
        attempt: id,
        model,
        file: modelFile,
        coordinator,
        ...usage,
        moves: history.lost,
        pieces: log.pieces,
        shown,
      };
      const note = sealNote(args.services.key, state, work.request);
      return note === undefined ? {} : { note };
    }

    /** Goes from `generating` to `waiting`, and frees the slot for others. */
    function releaseAttempt(state: AttemptState): void {
      const attempt = current();
      if (attempt === undefined) return;
      phase = { name: 'waiting' };
      attempt.unwatch();
      if (state === 'cancel') attempt.ref.cancelGeneration(attempt.id);
      attempt.pool.release({ device: attempt.device, owner: context.self, tokens: log.takeUncharged(work), speed: attempt.speed.sample });
      log.earlierText += attempt.output.text;
    }

    /** The attempt has failed, and another one may succeed. */
    function lose(failure: Failure, state: AttemptState): void {
      if (isDelivered(phase)) return;
      const { reason } = failure;
      const device = current()?.device;
      releaseAttempt(state);
      history.lastFailure = failure;
      history.lost += 1;
      args.services.log.info({ generation, model, device, reason, tokens: log.tokens.length, moves: history.lost }, 'generation moves');
      if (log.lacksTokens)
        return fail(`${reason}, and the completion cannot continue on another device: its engine does not report tokens`);
      if (history.lost > limits.moves) return fail(reason);
      if (device !== undefined) history.failedOn.add(device);
      retry(reason);
    }

    function onDeviceLost(): void {
      lose({ code: 'DEVICE_LOST', reason: 'the device was lost', promptTokens: 0 }, 'stopped');
    }

    function onInvalidOutput(reason = 'the replica sent more output than the request allows'): void {
      lose({ code: 'ENGINE', reason, promptTokens: 0 }, 'cancel');
    }

    function retry(reason: string): void {
      deadline.within(limits.loadMs, () => fail(reason));
      requestReplica();
    }

    /** The running attempt, if the report belongs to it and no earlier report is missing. A missing report ends the attempt. */
    function attemptOf(id: string, sequence: number | undefined): Attempt | undefined {
      const attempt = current();
      if (attempt?.id !== id) return undefined;
      if (sequence === undefined || sequence === attempt.reports++) return attempt;
      onInvalidOutput('an overloaded coordinator dropped a part of the output');
      return undefined;
    }

    function onFailure({ device }: Attempt, failure: Failure, retryable: boolean, tooOld: boolean): void {
      if (isEngineLoss(failure.code)) history.enginesLost += 1;
      switch (stepAfterFailure(failure.code, retryable, history.enginesLost)) {
        case 'retry':
          return lose(failure, 'stopped');
        case 'refuse':
          return end(() => sink.refused(failure), 'refused', 0);
        case 'refuse and charge':
          return end(() => sink.refused(failure), 'refused', log.countFor(work));
        case 'too many engines lost':
          return fail(`${history.enginesLost} engines failed while they ran this request; the last: ${failure.reason}`);
        case 'unfit': {
          const older = tooOld && log.tokens.length === 0 ? asOlderAgentsDo(work) : null;
          if (older === null) history.unfit.add(device);
          else work = older;
          releaseAttempt('stopped');
          history.lastFailure ??= failure;
          return retry(failure.reason);
        }
      }
    }

    /** The pool has no replica apart from the excluded ones. */
    function onNoReplica(error: GridError): void {
      const { lastFailure } = history;
      if (lastFailure === null) return end(() => sink.failed(error), 'failed', log.countFor(work));
      if (lastFailure.code === 'UNSUPPORTED') return end(() => sink.refused(lastFailure), 'refused', 0);
      const pause = pauseBefore(lastFailure, history.lost, context.random());
      if (pause > limits.waitMs) return fail(lastFailure.reason);
      history.failedOn.clear();
      deadline.within(pause, () => {
        expectReplica('no replica was found');
        history.lastFailure = null;
        requestReplica();
      });
    }

    /** Passes the device's signed statement to the AnswersActor. `promptTokens` is the number that the device reported. */
    function submitReceipt(attempt: Attempt, receipt: SignedAnswer, end: Pick<SeenAnswer, 'outcome' | 'promptTokens' | 'routes'>): void {
      if (args.answers === null || !('request' in work)) return;
      const seen = { ...seenOf(attempt, log), model: modelFile, request: work.request, contextSize: args.contextSize, ...end };
      const confirmation = quorum === 1 ? {} : { quorum: { devices: quorum, apiKey: args.usage.apiKey, asker: context.self } };
      args.answers.finished({ id: generation, tenant: args.usage.tenant, modelName: model, pool, seen, receipt, ...confirmation });
    }

    /** Goes to `ended` or `signing`: records the usage, then calls `deliver` for the sink's last call. */
    function end(
      deliver: () => void,
      outcome: string,
      completionTokens: number,
      promptTokens = confirmedPromptTokens(),
      signing?: Signing,
    ): void {
      if (isDelivered(phase)) return;
      const device = current()?.device ?? null;
      replicaRequest.withdraw();
      releaseAttempt('stopped');
      phase = signing ?? { name: 'ended' };
      forgetCleanup();
      const tokens = { promptTokens: args.sharesPrompt === true ? 0 : promptTokens, completionTokens };
      const used = {
        id: generation,
        ...args.usage,
        model,
        device,
        ...tokens,
        outcome,
        at: context.clock.wall(),
        outlives: args.shown !== undefined,
      };
      if (args.usageLog.record(used) !== 'accepted') args.services.log.error({ used }, 'usage not recorded');
      deliver();
      if (signing === undefined) return stop();
      deadline.within(limits.silenceMs, () => {
        args.services.log.warn({ generation, model, device: signing.attempt.device }, 'a completion was not signed in time');
        signing.attempt.ref.cancelGeneration(signing.attempt.id);
        stop();
      });
    }

    function stop(): void {
      phase = { name: 'ended' };
      deadline.cancel();
      context.stop();
    }

    /** A completion that fails during its confirmation has had its prompt computed. */
    function confirmedPromptTokens(): number {
      return phase.name === 'confirming' ? phase.result.promptTokens : 0;
    }

    function succeed(result: GenerationResult, signing?: Signing): void {
      end(() => sink.ended(result), result.finish, result.completionTokens, result.promptTokens, signing);
    }

    function resultOf(attempt: Attempt, { outcome, routes, ...counts }: ReportedEnd): GenerationResult {
      const used = chargeable(counts, work, { tokens: log.tokens.length, output: attempt.output });
      return { finish: outcome, device: attempt.device, ...used, ...(routes && { stages: stagesOf(routes) }) };
    }

    function fail(
      reason: string,
      code: ErrorCode = history.lastFailure?.code === 'BUSY' ? 'BUSY' : 'MODEL_FAILED',
      promptTokens?: number,
    ): void {
      releaseAttempt('cancel');
      end(
        () => sink.failed(new GridError(code, `model ${model}: ${reason}`, { fix: 'try again' })),
        'failed',
        log.countFor(work),
        promptTokens,
      );
    }

    /** @param chargesPrompt a device has processed the prompt or is about to; it reports the real length only at the end */
    function cancel(chargesPrompt: boolean): void {
      const attempt = current();
      replicaRequest.withdraw();
      attempt?.ref.cancelGeneration(attempt.id);
      const promptTokens = chargesPrompt ? Math.min(estimatedPromptTokens, args.contextSize ?? Infinity) : confirmedPromptTokens();
      succeed({ finish: 'cancelled', device: attempt?.device ?? '', promptTokens, completionTokens: log.countFor(work), cachedTokens: 0 });
    }

    return {
      replica(found) {
        replicaRequest.queuedIn(null);
        const attempt = current();
        const isWanted = !log.lacksTokens && (attempt === undefined ? phase.name === 'waiting' : attempt.leaving !== false);
        // Another file of the same name can neither continue the output nor audit a completion of this one.
        const isBoundToFile = log.tokens.length > 0 || log.values > 0 || ('task' in work && work.task.kind === 'audit');
        if (!isWanted || (found.file !== modelFile && isBoundToFile)) {
          found.pool.release({ device: found.device, owner: context.self, tokens: 0, unused: true });
          if (!isWanted) return;
          if (attempt !== undefined) return void (attempt.leaving = false);
          return fail('the model was replaced while this completion was running; send the request again');
        }
        modelFile = found.file;
        if (attempt !== undefined) {
          history.left += 1;
          const move = { generation, model, device: attempt.device, reason: 'left', tokens: log.tokens.length, left: history.left };
          args.services.log.info(move, 'generation moves');
          releaseAttempt('cancel');
        }
        begin(found);
      },
      noReplica(error) {
        replicaRequest.queuedIn(null);
        if (phase.name === 'generating') phase.attempt.leaving = false;
        else if (phase.name === 'waiting') onNoReplica(error);
      },
      queued(where) {
        if (replicaRequest.pool === undefined) where.abandon(context.self);
        else replicaRequest.queuedIn(where);
      },
      gone(ref) {
        // The DeviceActor's coordinator is probably gone: the actor itself would have reported the loss.
        if (ref === current()?.ref) return onDeviceLost();
        if (ref !== replicaRequest.pool) return;
        replicaRequest.queuedIn(null);
        requestReplica();
      },
      tokens({ generation: id, sequence, from, tokens, text, logprobs = [], promptTokens }) {
        // The last step may share its batch with a long prompt.
        if (phase.name === 'signing' && phase.attempt.id === id) return deadline.prolong(limits.silenceMs, MAX_SIGNING_MS);
        const attempt = attemptOf(id, sequence);
        if (attempt === undefined) return;
        if (promptTokens !== undefined) sink.prompt?.(promptTokens);
        if (tokens.length === 0 && text === '') return onProgress();
        // The link neither loses nor repeats messages, so a gap is a defect of the agent.
        if (from !== log.tokens.length || (logprobs.length > 0 && logprobs.length !== tokens.length))
          return onInvalidOutput(`token ${log.tokens.length} expected, got ${from}`);
        if (log.wouldOverflow(work, tokens, text)) return onInvalidOutput();
        expectOutput(limits.silenceMs);
        const isFirst = args.revived === undefined && log.countFor(work) === 0;
        attempt.output.add(text);
        log.add(tokens, text, logprobs);
        attempt.speed.output(context.clock.now(), log.countFor(work), isFirst ? askedAt : null);
        sink.text(text, tokens.length, logprobs);
      },
      values({ generation: id, sequence, from, vectors, scores, gaps, likelihoods, prompt, texts, tokens, text }) {
        const attempt = attemptOf(id, sequence);
        if (attempt === undefined) return;
        const lengths = [vectors, scores, gaps, likelihoods].map((list) => list?.length ?? 0);
        const count = Math.max(...lengths, (tokens ?? text) === undefined ? 0 : 1);
        if (from + count > maxValuesOf(work)) return onInvalidOutput();
        if (from + count <= attempt.values) return onProgress();
        attempt.values = from + count;
        expectOutput(firstTokenTimeoutMs());
        if (from > log.values) return onInvalidOutput(`value ${log.values} expected, got ${from}`);
        // A task that moved restarts; results that are already known are not sent twice, except for an audit.
        const skip = log.values - from;
        if (skip >= count) return;
        const fresh = {
          vectors: vectors?.slice(skip),
          scores: scores?.slice(skip),
          gaps: gaps?.slice(skip),
          likelihoods: likelihoods?.slice(skip),
        };
        sink.values?.({ from: log.values, ...fresh, prompt, texts, tokens, text });
        log.values = from + count;
      },
      ending({ generation: id, sequence, ...report }) {
        const attempt = attemptOf(id, sequence);
        if (attempt === undefined || quorum > 1) return;
        args.answers?.signing({ id: generation, generation: context.self });
        succeed(resultOf(attempt, report), { name: 'signing', attempt, outcome: report.outcome, promptTokens: report.promptTokens });
      },
      ended({ generation: id, sequence, outcome, cachedTokens = 0, code = 'ENGINE', retryAfterMs, retryable, receipt, ...report }) {
        if (phase.name === 'signing' && phase.attempt.id === id) {
          const announced = { outcome: phase.outcome, promptTokens: phase.promptTokens, ...(report.routes && { routes: report.routes }) };
          if (receipt !== undefined) submitReceipt(phase.attempt, receipt, announced);
          return stop();
        }
        const attempt = attemptOf(id, sequence);
        if (attempt === undefined) return;
        const { reason = 'the generation failed', promptTokens, routes } = report;
        const failure: Failure = { code, reason, promptTokens, ...(retryAfterMs === undefined ? {} : { retryAfterMs }) };
        if (outcome === 'failed') return onFailure(attempt, failure, retryable, report.tooOld === true);
        // This actor did not cancel the attempt, so the agent is releasing its work.
        if (outcome === 'cancelled') return lose({ ...failure, code: 'UNLOADED', reason: 'the device released it' }, 'stopped');
        if (receipt !== undefined) submitReceipt(attempt, receipt, { outcome, promptTokens, ...(routes && { routes }) });
        const result = resultOf(attempt, { ...report, outcome, cachedTokens });
        if (quorum === 1) return succeed(result);
        if (receipt === undefined)
          return fail(
            'its engine does not report what it computed, so no quorum can confirm the completion',
            undefined,
            result.promptTokens,
          );
        // The other devices of the quorum may be waiting for this slot.
        replicaRequest.withdraw();
        releaseAttempt('stopped');
        phase = { name: 'confirming', result };
        deadline.within(limits.judgeMs, () => fail('the other devices of the quorum did not answer in time'));
      },
      judged({ agree, why }) {
        if (phase.name !== 'confirming') return;
        if (agree >= quorum) succeed(phase.result);
        else fail(`${agree} of ${quorum} devices agree on the completion: ${why}`);
      },
      preempt() {
        const attempt = current();
        if (attempt === undefined) return;
        if (replicaRequest.pool !== undefined || log.lacksTokens) return void attempt.pool.stays(context.self);
        releaseAttempt('cancel');
        expectReplica('it was not scheduled again in time');
        requestReplica();
      },
      leave: (id) => leave(id, 'for any'),
      makeWay: (id) => leave(id, 'for idle'),
      back(id) {
        const attempt = current();
        if (attempt?.id !== id || attempt.leaving === false) return;
        attempt.leaving = false;
        replicaRequest.withdraw();
      },
      cancel: () => cancel(history.started > 0),
      refused: () => cancel(log.countFor(work) > 0),
    };
  },
});
