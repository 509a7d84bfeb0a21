import type { DeviceRef } from '#actors/device/device.protocol.ts';
import type { ModelPoolRef } from '#actors/model-pool/model-pool.protocol.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import type { TokenLogprob } from '#contract/inference/generation.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { defineActor } from '#runtime/actor/actor.ts';
import type { AnyRef } from '#runtime/actor/ref.ts';
import { type ErrorCode, GridError } from '#runtime/errors.ts';

import { AnswerSoFar } from './answer-so-far.ts';
import { type Attempt, newAttempt } from './attempt.ts';
import { Deadline } from './deadline.ts';
import type { GenerationArgs } from './generation-args.ts';
import { sealNote } from './generation-note.ts';
import { GenerationProtocol } from './generation.protocol.ts';
import {
  aboutTokens,
  asOlderAgentsDo,
  chargeable,
  isEngineLoss,
  LIMITS,
  MAX_ENGINES_LOST,
  mostValues,
  pauseBefore,
  requestAt,
  type Failure,
  withoutThoughts,
} from './generation.state.ts';
import { promptChain } from './prompt-chain.ts';

/** So many times as long as a device may say nothing it may say that it computes, and no more. */
const MOST_READINGS = 10;

/**
 * One open completion.
 *
 *   waiting ──replica──▶ generating ──▶ ended | refused | failed
 *      ▲                     │
 *      └─ lost, preempted ───┤   the attempt is over; the next one resumes from the token log
 *         drained, suspect, ─┘   the attempt goes on until another replica is found
 *         wanted back
 *
 * Between the last token and the end of one that needs a quorum the AnswersActor has others compute it again.
 *
 * Owns the token log: what reached the sink has been logged, in order and without a gap, and an attempt resumes behind it.
 * A lost attempt may be followed by at most `moves` others, and it leaves as many devices that would have gone on with it; being preempted by
 * the queue does not count. Usage is recorded once, at the end, whatever happened on the way. Nothing is persisted: agents keep the logs of
 * open generations, with a note each by which the coordinator after this one begins as `generating` where the device still is.
 */
export const generationActor = defineActor({
  protocol: GenerationProtocol,
  mailbox: { capacity: 8_192 },
  start(context, args: GenerationArgs) {
    const { generation, pool, sink, model, tenant = args.usage.tenant } = args;
    let { work } = args;
    const limits = { ...LIMITS, ...args.limits };
    const answer = new AnswerSoFar(args.shown !== undefined);
    const log: readonly number[] = answer.tokens;
    /** What the attempts before this one said. */
    let textBefore = '';
    let values = 0;
    let promptTokens = 0;
    let attempt: Attempt | null = null;
    /** Where it waits for a replica. Null: it wants none. */
    let line: { readonly pool: ModelPoolRef; readonly unwatch: () => void } | null = null;
    /** That line leads only to machines that want no quiet. */
    let notAvoided = false;
    let { modelFile } = args;
    /** Tokens that the key has been charged for: an answer that had several slots pays each token once. */
    let charged = 0;
    let over = false;
    let moves = 0;
    /** Devices that it left without having been lost there. */
    let left = 0;
    let attempts = 0;
    let enginesLost = 0;
    let tried: string[] = [];
    /** Devices whose engines cannot do what the request asks. Others may. */
    const unable: string[] = [...(args.notOn ?? [])];
    let last: Failure | null = null;
    /** Tokens of the prompt, as long as no device has said how many there are. */
    const about = aboutTokens('task' in work ? work.task : [work.request.messages, work.request.prompt, work.request.toolUse]);
    const { quorum = 1 } = args;
    /** What happens when the others agree, while they are asked. */
    let agreed: (() => void) | null = null;
    const deadline = new Deadline({ now: () => context.clock.now(), after: (ms, run) => context.after(ms, run) });
    awaitReplica('no replica had free capacity in time');

    const forgetCleanup = context.onStop(() => {
      abandon();
      drop(true);
    });
    const prompt = 'request' in work ? promptChain(work.request, tenant) : undefined;
    if (args.revived === undefined) seek();
    else takeUp(args.revived);

    /** From where the earlier coordinator was when this attempt began: the device repeats the rest. */
    function takeUp({ device, ref, pool: from, note }: NonNullable<GenerationArgs['revived']>): void {
      attempts = 1;
      ({ moves } = note);
      const tokensFrom = note.pieces.reduce((sum, { tokens }) => sum + tokens.length, 0);
      textBefore = note.pieces.map(({ text }) => text).join('');
      const textFrom = textBefore.length;
      attempt = newAttempt({ id: note.attempt, began: 0, device, ref, unwatch: watchEnd(ref), pool: from, tokensFrom, textFrom });
      watchSilence(readingMs());
      from.adopt({ device, ref, owner: context.self, key: args.usage.apiKey, priority: args.priority });
      sink.started(device);
      for (const { tokens, text, logprobs = [] } of note.pieces) show(tokens, text, logprobs);
    }

    function show(tokens: readonly number[], text: string, logprobs: readonly TokenLogprob[]): void {
      answer.add(tokens, text, logprobs);
      sink.text(text, tokens.length, logprobs);
    }

    /** For the coordinator after this one. */
    function noteFor(id: string): { note?: string } {
      const { shown, usage, coordinator } = args;
      if (shown === undefined || !('request' in work)) return {};
      const note = sealNote(
        args.services.key,
        { generation, attempt: id, model, file: modelFile, coordinator, ...usage, moves, pieces: answer.shown, shown },
        work.request,
      );
      return note === undefined ? {} : { note };
    }

    /** How long a device that reads may say nothing. */
    function readingMs(): number {
      return limits.firstTokenMs + (about + log.length) * limits.readTokenMs;
    }

    /** No device has failed at it, so a caller that can wait may find a replica later. */
    function awaitReplica(otherwise: string): void {
      deadline.within(limits.loadMs, () => fail(otherwise, 'UNREACHABLE'));
    }

    function watchSilence(ms: number): void {
      deadline.within(ms, silent);
    }

    /** A sign of life: it computes, and has nothing to say yet. That is not believed for ever. */
    function stillAtWork(): void {
      deadline.prolong(readingMs(), MOST_READINGS * readingMs());
    }

    function silent(): void {
      lost({ code: 'HOST_SILENT', reason: 'the replica stopped answering', promptTokens: 0 }, true);
    }

    function seek(): void {
      const forQuiet = attempt?.leaving === 'for quiet';
      if (over || (line !== null && notAvoided === forQuiet)) return;
      abandon();
      notAvoided = forQuiet;
      const exclude = [...unable, ...tried, ...(attempt === null ? [] : [attempt.device])];
      const { readyOnly = false, priority = 0 } = args;
      const needs = { exclude, readyOnly, notAvoided, ...('request' in work && hasImages(work.request) && { images: true }) };
      const admission = pool.acquire({ owner: context.self, key: args.usage.apiKey, prompt, priority, ...needs });
      if (admission === 'accepted') return waitIn(pool);
      if (attempt !== null) return;
      if (admission === 'full') fail('the model is overloaded', 'BUSY');
      else fail('nobody has it any more', 'UNREACHABLE');
    }

    function waitIn(next: ModelPoolRef | null): void {
      line?.unwatch();
      line = next && { pool: next, unwatch: watchEnd(next) };
    }

    /** The news of an end overtakes what was said before it: that comes first. */
    function watchEnd(ref: AnyRef): () => void {
      return context.watch(ref, () => void context.self.gone(ref));
    }

    /** It is better off elsewhere, and goes on where it is until there is an elsewhere. */
    function depart(id: string, leaving: Attempt['leaving']): void {
      if (over || attempt?.id !== id || left >= limits.moves || answer.isBare) return;
      attempt.leaving = leaving;
      seek();
    }

    /** No replica is wanted any more. */
    function abandon(): void {
      line?.pool.abandon(context.self);
      waitIn(null);
    }

    /** Tokens of the answer so far. */
    function told(): number {
      return answer.countFor(work);
    }

    /** Another file of the same name could not go on with it, and would judge another's answer by itself. */
    function isBegun(): boolean {
      return log.length > 0 || values > 0 || ('task' in work && work.task.kind === 'audit');
    }

    /** Lets go of the replica. Its slot serves others at once. */
    function drop(cancel: boolean): void {
      if (attempt === null) return;
      attempt.unwatch();
      if (cancel) attempt.ref.cancelGeneration(attempt.id);
      attempt.pool.release({ device: attempt.device, owner: context.self, tokens: told() - charged });
      charged = told();
      textBefore += attempt.said.text;
      attempt = null;
    }

    function begin(device: string, ref: DeviceRef, from: ModelPoolRef): void {
      attempts += 1;
      if (log.length > 0 && !answer.isThoughtful) work = withoutThoughts(work);
      const id = attempts === 1 ? generation : args.attemptId();
      const began = context.clock.wall();
      const [tokensFrom, textFrom] = [log.length, answer.textLength];
      attempt = newAttempt({ id, began, device, ref, unwatch: watchEnd(ref), pool: from, tokensFrom, textFrom });
      watchSilence(readingMs());
      // What another device found is no part of this one's opinion.
      if ('task' in work && work.task.kind === 'audit') values = 0;
      sink.started(device);
      const owner = context.self;
      const admission =
        'task' in work
          ? ref.compute({ generation: id, model, task: work.task, tenant, owner })
          : ref.generate({
              generation: id,
              model,
              request: requestAt(work.request, log, answer.textLength),
              tenant,
              owner,
              home: pool,
              receipt: args.answers !== null,
              ...noteFor(id),
            });
      if (admission !== 'accepted') deviceLost();
    }

    function deviceLost(): void {
      lost({ code: 'DEVICE_LOST', reason: 'the device was lost', promptTokens: 0 }, false);
    }

    /** The attempt has ended, and another may succeed. */
    function lost(failure: Failure, cancel: boolean): void {
      if (over) return;
      last = failure;
      const device = attempt?.device;
      drop(cancel);
      moves += 1;
      args.services.log.info({ generation, model, device, reason: failure.reason, tokens: log.length, moves }, 'generation moves');
      if (answer.isBare)
        return fail(`${failure.reason}, and the completion cannot continue on another device: its engine does not report tokens`);
      if (moves > limits.moves) return fail(failure.reason);
      if (device !== undefined && !tried.includes(device)) tried = [...tried, device];
      elsewhere(failure);
    }

    /** Whether a report belongs to the running attempt and none before it is missing. A missing report ends the attempt. */
    function accepts(current: Attempt | null, id: string, sequence: number | undefined): current is Attempt {
      if (over || current?.id !== id) return false;
      if (sequence === undefined || sequence === current.reports++) return true;
      lost({ code: 'ENGINE', reason: 'an overloaded coordinator dropped a part of the output', promptTokens: 0 }, true);
      return false;
    }

    function tooMuch(): void {
      lost({ code: 'ENGINE', reason: 'the replica sent more output than the request allows', promptTokens: 0 }, true);
    }

    /** Neither a device failure nor a move: nothing was started there. */
    function unfit(failure: Failure, tooOld: boolean): void {
      const older = tooOld && log.length === 0 ? asOlderAgentsDo(work) : null;
      if (older !== null) work = older;
      else if (attempt !== null) unable.push(attempt.device);
      drop(false);
      last ??= failure;
      elsewhere(failure);
    }

    function elsewhere({ reason }: Failure): void {
      deadline.within(limits.loadMs, () => fail(reason));
      seek();
    }

    function finish(deliver: () => void, outcome: string, completionTokens: number): void {
      if (over) return;
      over = true;
      deadline.cancel();
      const device = attempt?.device ?? null;
      abandon();
      drop(false);
      forgetCleanup();
      const at = context.clock.wall();
      const counted = args.sharesPrompt === true ? 0 : promptTokens;
      const outlives = args.shown !== undefined;
      const used = { id: generation, ...args.usage, model, device, promptTokens: counted, completionTokens, outcome, at, outlives };
      if (args.usageLog.record(used) !== 'accepted') args.services.log.error({ used }, 'usage not recorded');
      deliver();
      context.stop();
    }

    /** @param read tokens of the prompt, as its device says */
    function keep(
      { id, began, device, tokensFrom, textFrom, said }: Attempt,
      receipt: SignedAnswer,
      outcome: 'stop' | 'length',
      read: number,
    ): void {
      if (args.answers === null || !('request' in work)) return;
      const { request } = work;
      const seen = {
        attempt: id, began, device, model: modelFile, request, tokens: log, text: said.text, textBefore, tokensFrom, textFrom,
        promptTokens: read, contextSize: args.contextSize, outcome,
      }; // prettier-ignore
      const wish = quorum === 1 ? {} : { quorum: { devices: quorum, apiKey: args.usage.apiKey, asker: context.self } };
      args.answers.finished({ id: generation, tenant: args.usage.tenant, modelName: model, pool, seen, receipt, ...wish });
    }

    function fail(reason: string, code: ErrorCode = last?.code === 'BUSY' ? 'BUSY' : 'MODEL_FAILED'): void {
      drop(true);
      finish(() => sink.failed(new GridError(code, `model ${model}: ${reason}`, { fix: 'try again' })), 'failed', told());
    }

    /** No other replica has capacity for it now. */
    function nowhere(error: GridError): void {
      // The attempt that was to be left is all there is: it goes on where it is.
      if (attempt !== null) return void (attempt.leaving = false);
      if (last === null) return finish(() => sink.failed(error), 'failed', told());
      const why = last;
      if (why.code === 'UNSUPPORTED') return finish(() => sink.refused(why), 'refused', 0);
      const pause = pauseBefore(last, moves, context.random());
      if (pause > limits.waitMs) return fail(last.reason);
      tried = [];
      deadline.within(pause, () => {
        awaitReplica('no replica was found');
        last = null;
        seek();
      });
    }

    /** @param isRead a device has read it, or is about to: it says how long it was only at the end */
    function cancel(isRead: boolean): void {
      if (over) return;
      const device = attempt?.device ?? '';
      abandon();
      attempt?.ref.cancelGeneration(attempt.id);
      const completionTokens = told();
      if (isRead) promptTokens = Math.min(about, args.contextSize ?? about);
      finish(
        () => sink.ended({ finish: 'cancelled', device, promptTokens, completionTokens, cachedTokens: 0 }),
        'cancelled',
        completionTokens,
      );
    }

    return {
      replica(found) {
        waitIn(null);
        const surplus = over || agreed !== null || answer.isBare || (attempt !== null && attempt.leaving === false);
        const isOther = found.file !== modelFile && isBegun();
        if (surplus || isOther) found.pool.release({ device: found.device, owner: context.self, tokens: 0, unused: true });
        if (surplus) return;
        if (isOther && attempt !== null) return void (attempt.leaving = false);
        if (isOther) return fail('the model was replaced while this completion was running; send the request again');
        modelFile = found.file;
        if (attempt !== null) {
          left += 1;
          args.services.log.info(
            { generation, model, device: attempt.device, reason: 'left', tokens: log.length, left },
            'generation moves',
          );
        }
        drop(true);
        begin(found.device, found.ref, found.pool);
      },
      noReplica(error) {
        waitIn(null);
        if (!over && agreed === null) nowhere(error);
      },
      queued(where) {
        if (line !== null) waitIn(where);
        else where.abandon(context.self);
      },
      gone(ref) {
        // With its coordinator, as it seems: else it would have said so itself.
        if (ref === attempt?.ref) return deviceLost();
        if (ref !== line?.pool) return;
        waitIn(null);
        seek();
      },
      tokens({ generation: id, sequence, from, tokens, text, logprobs = [] }) {
        if (!accepts(attempt, id, sequence)) return;
        if (tokens.length === 0 && text === '') return stillAtWork();
        // The link neither loses nor repeats, so a gap is a defect of the agent: better another attempt than a wrong answer.
        if (from !== log.length || (logprobs.length > 0 && logprobs.length !== tokens.length))
          return lost({ code: 'ENGINE', reason: `token ${log.length} expected, got ${from}`, promptTokens: 0 }, true);
        if (answer.isTooMuch(work, tokens, text)) return tooMuch();
        watchSilence(limits.silenceMs);
        attempt.said.add(text);
        show(tokens, text, logprobs);
      },
      values({ generation: id, sequence, from, vectors, scores, gaps, prompt: computedPrompt, texts, tokens, text }) {
        if (!accepts(attempt, id, sequence)) return;
        const count = Math.max(vectors?.length ?? 0, scores?.length ?? 0, gaps?.length ?? 0, (tokens ?? text) === undefined ? 0 : 1);
        if (from + count > mostValues(work)) return tooMuch();
        if (from + count <= attempt.values) return stillAtWork();
        attempt.values = from + count;
        watchSilence(readingMs());
        if (from > values) return lost({ code: 'ENGINE', reason: `value ${values} expected, got ${from}`, promptTokens: 0 }, true);
        // A task that moved restarts; results that are already known are not sent twice, except for an audit.
        const skip = values - from;
        if (skip >= count) return;
        sink.values?.({
          from: values,
          vectors: vectors?.slice(skip),
          scores: scores?.slice(skip),
          gaps: gaps?.slice(skip),
          prompt: computedPrompt,
          texts,
          tokens,
          text,
        });
        values = from + count;
      },
      ended({ generation: id, sequence, outcome, cachedTokens = 0, code = 'ENGINE', retryAfterMs, retryable, receipt, ...end }) {
        if (!accepts(attempt, id, sequence)) return;
        const reason = end.reason ?? 'the generation failed';
        const failure: Failure = { code, reason, promptTokens: end.promptTokens, ...(retryAfterMs === undefined ? {} : { retryAfterMs }) };
        if (outcome === 'failed' && code === 'UNSUPPORTED') return unfit(failure, end.tooOld === true);
        if (outcome === 'failed' && isEngineLoss(code)) {
          if (!retryable) return finish(() => sink.refused(failure), 'refused', told());
          // The agent could not tell which request was the cause, or is too old to say so.
          if (++enginesLost >= MAX_ENGINES_LOST)
            return fail(`${enginesLost} engines failed while they ran this request; the last: ${reason}`);
        }
        if (outcome === 'failed' && retryable) return lost(failure, false);
        // Cancelled by something other than this actor: the agent is releasing its work.
        if (outcome === 'cancelled') return lost({ ...failure, code: 'UNLOADED', reason: 'the device released it' }, false);
        // Regardless of the prompt tokens that it reports, the client received nothing for them.
        if (outcome === 'failed') return finish(() => sink.refused(failure), 'refused', 0);
        const { device, said } = attempt;
        const used = chargeable({ ...end, cachedTokens }, work, { tokens: log.length, said });
        ({ promptTokens } = used);
        if (receipt !== undefined) keep(attempt, receipt, outcome, end.promptTokens);
        const result = { finish: outcome, device, ...used };
        if (quorum === 1) return finish(() => sink.ended(result), outcome, used.completionTokens);
        if (receipt === undefined) return fail('its engine does not report what it computed, so no quorum can confirm the completion');
        // No device needs to continue it, and the others may be waiting for its slot.
        abandon();
        drop(false);
        deadline.within(limits.judgeMs, () => fail('the other devices of the quorum did not answer in time'));
        agreed = () => finish(() => sink.ended(result), outcome, used.completionTokens);
      },
      judged({ agree, why }) {
        if (agree >= quorum) agreed?.();
        else if (agreed !== null && !over) fail(`${agree} of ${quorum} devices agree on the answer: ${why}`);
      },
      preempt() {
        if (over || attempt === null) return;
        if (line !== null || answer.isBare) return void attempt.pool.stays(context.self);
        drop(true);
        awaitReplica('it was not scheduled again in time');
        seek();
      },
      leave: (id) => depart(id, 'for any'),
      makeWay: (id) => depart(id, 'for quiet'),
      back(id) {
        if (attempt?.id !== id || attempt.leaving === false) return;
        attempt.leaving = false;
        abandon();
      },
      cancel: () => cancel(attempts > 0),
      refused: () => cancel(told() > 0),
    };
  },
});
