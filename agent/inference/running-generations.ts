import type { DraftCounts } from '#contract/inference/drafts.ts';
import { type GenerationFailure, isRetryable, type ServerSigns } from '#contract/inference/generation-end.ts';
import type { TokenLogprob } from '#contract/inference/generation.ts';

import { type AnswerProof, type Ending, type GenerationEnd, shortReason, type TaskValues } from './host-protocol.ts';

/** How a generation ended, as the agent reports it. */
export type GenerationOutcome =
  | {
      readonly outcome: 'stop' | 'length' | 'cancelled';
      readonly promptTokens: number;
      readonly completionTokens: number;
      readonly cachedTokens?: number | undefined;
      readonly drafts?: DraftCounts | undefined;
      readonly proof?: AnswerProof | undefined;
      readonly signs?: ServerSigns | undefined;
      readonly retryable: false;
    }
  | {
      readonly outcome: 'failed';
      readonly promptTokens: number;
      readonly completionTokens: number;
      readonly code: GenerationFailure;
      readonly reason: string;
      readonly retryAfterMs?: number | undefined;
      /** Whether the same request may succeed when it is tried again, here or elsewhere. */
      readonly retryable: boolean;
    };

/** Receives a generation's output. `ended` is called exactly once, and last. */
export interface GenerationSink {
  /** `from` is the position of `ids[0]` in the completion. The text lags behind within a character or a possible stop string. */
  tokens(from: number, ids: readonly number[], text: string, logprobs?: readonly TokenLogprob[]): void;
  /** The length of the prompt, before the first tokens. Not every engine reports it. */
  prompt?(tokens: number): void;
  /** Receives a task's results, in the order of its inputs. */
  values?(values: TaskValues): void;
  /** A heartbeat: the engine is computing, even if it has no output yet. */
  alive?(): void;
  /** All tokens have been sent. `ended` follows when the engine has computed the likelihoods for the completion's receipt. */
  ending?(ending: Ending): void;
  ended(outcome: GenerationOutcome): void;
}

export interface TokenBatch {
  readonly from: number;
  readonly ids: readonly number[];
  readonly text: string;
  readonly logprobs?: readonly TokenLogprob[] | undefined;
  readonly promptTokens?: number | undefined;
}

interface Running {
  readonly sink: GenerationSink;
  readonly hasGrammar: boolean;
  received: number;
  cancelled: boolean;
}

/** The agent's registry of unfinished generations. It ends each one exactly once, whatever happens to the host. */
export class RunningGenerations {
  readonly #running = new Map<string, Running>();

  get size(): number {
    return this.#running.size;
  }

  has(id: string): boolean {
    return this.#running.has(id);
  }

  /** @param first the position of the next token, which is above 0 for a resumed completion */
  add(id: string, sink: GenerationSink, first = 0, hasGrammar = false): void {
    this.#running.set(id, { sink, hasGrammar, received: first, cancelled: false });
  }

  /** Records that the consumer has cancelled the generation. */
  cancel(id: string): void {
    const running = this.#running.get(id);
    if (running !== undefined) running.cancelled = true;
  }

  /** Forwards tokens to the sink. Returns false if they do not follow the previous ones, which means that the host is faulty. */
  tokens(id: string, { from, ids, text, logprobs, promptTokens }: TokenBatch): boolean {
    const running = this.#running.get(id);
    if (running === undefined) return true;
    if (from !== running.received) return false;
    running.received += ids.length;
    if (promptTokens !== undefined) running.sink.prompt?.(promptTokens);
    running.sink.tokens(from, ids, text, logprobs);
    return true;
  }

  values(id: string, values: TaskValues): boolean {
    const running = this.#running.get(id);
    if (running === undefined) return true;
    if (values.from !== running.received) return false;
    running.received += countOf(values);
    running.sink.values?.(values);
    return true;
  }

  ending(id: string, ending: Ending): void {
    this.#running.get(id)?.sink.ending?.(ending);
  }

  alive(): void {
    for (const { sink } of this.#running.values()) sink.alive?.();
  }

  /** @param whileUnloading a cancellation that the consumer did not request then becomes a retryable failure */
  end(id: string, end: GenerationEnd, whileUnloading: boolean): void {
    const running = this.#running.get(id);
    if (running === undefined) return;
    this.#running.delete(id);
    if (end.outcome === 'failed') running.sink.ended({ ...end, retryable: isRetryable(end.code) });
    else if (end.outcome === 'cancelled' && whileUnloading && !running.cancelled) {
      running.sink.ended({ ...end, outcome: 'failed', code: 'UNLOADED', reason: 'the model was unloaded', retryable: true });
    } else running.sink.ended({ ...end, retryable: false });
  }

  /**
   * After the engine crashed: ends the generation that caused it, so that it is not retried on another replica. That is the only one
   * that ran, or the only one with a grammar, which the engine executes for the client. If there is no such generation, none is blamed.
   */
  failCause(code: GenerationFailure, reason: string): void {
    const all = [...this.#running];
    const [suspect, ...others] = all.length === 1 ? all : all.filter(([, { hasGrammar }]) => hasGrammar);
    if (suspect === undefined || others.length > 0) return;
    const [id, { sink, received }] = suspect;
    this.#running.delete(id);
    const why = shortReason(`it stopped the inference engine and is not tried on another replica (${reason})`);
    sink.ended({ outcome: 'failed', code, reason: why, promptTokens: 0, completionTokens: received, retryable: false });
  }

  /** Fails all generations with the same reason. */
  failAll(code: GenerationFailure, reason: string): void {
    // Ending a generation removes it, so iterate over a copy.
    const all = Array.from(this.#running, ([id, { received }]) => ({ id, received }));
    for (const { id, received } of all) {
      this.end(id, { outcome: 'failed', code, reason, promptTokens: 0, completionTokens: received }, false);
    }
  }
}

function countOf({ vectors, scores, gaps, likelihoods, tokens, text }: TaskValues): number {
  if (tokens !== undefined || text !== undefined) return 1;
  return vectors?.length ?? scores?.length ?? gaps?.length ?? likelihoods?.length ?? 0;
}
