import type { LlamaModel } from 'node-llama-cpp';

import type { GenerationRequest } from '#contract/inference/generation.ts';
import { isVocabularyTask, VOCABULARY_SLOTS } from '#contract/inference/model-task.ts';
import type { SamplingOptions } from '#contract/inference/sampling.ts';
import { tokensDigestOf } from '#contract/receipts/answer-receipt.ts';
import type { Host } from '#runtime/actor/host.ts';
import { sha256 } from '#runtime/identity/digest.ts';

import { Credit } from '../credit.ts';
import { type ComputeCommand, type FromHost, type GenerateCommand, type GenerationEnd, shortReason } from '../host-protocol.ts';
import { createTokenBatcher } from '../token-batcher.ts';
import { biasProblem } from '../token-sampler.ts';
import type { LoadedModel } from './loaded-model.ts';
import type { Evaluating } from './evaluating.ts';
import { grammarFor } from './text/answer-text.ts';
import { Failure } from './failure.ts';
import { runGeneration } from './generation-run.ts';
import type { GrammarState } from './sequence.ts';
import { checkTokens, plainPrompt } from './text/plain-prompt.ts';
import { chatPrompt, type PromptRequest, type PromptTokens } from './text/prompt.ts';
import { withMarks } from './text/prompt-marks.ts';
import type { WrittenPrompt } from './text/written-prompt.ts';
import type { SavedStates } from './saved/saved-states.ts';
import { SequencePool } from './sequence-pool.ts';
import { runTask } from './task-run.ts';

/**
 * The generations of one loaded model.
 *
 * A generation waits for a free sequence, runs, and ends exactly once: it finishes, fails or is cancelled. The queue is ordered by priority
 * and then by arrival. When `MAX_WAITING` generations are queued, further ones fail at once with `BUSY`.
 */
const MAX_WAITING = 1024;

/** A generation or a task. Each counts against the model's sequences while it runs, unless it needs only the vocabulary. */
type Command = GenerateCommand | ComputeCommand;

interface Generation {
  readonly command: Command;
  readonly credit: Credit;
  readonly cancel: AbortController;
}

function priorityOf({ command }: Generation): number {
  return 'request' in command ? (command.request.priority ?? 0) : 0;
}

function needsSequence({ command }: Generation): boolean {
  return !('task' in command && isVocabularyTask(command.task));
}

export interface GenerationsOptions {
  readonly host: Host;
  readonly loaded: LoadedModel;
  readonly evaluating: Evaluating;
  readonly send: (message: FromHost) => void;
  /** Default: no conversation is saved. */
  readonly saved?: SavedStates;
}

export class Generations {
  readonly #options: GenerationsOptions;
  readonly #all = new Map<string, Generation>();
  readonly #waiting: Generation[] = [];
  readonly #pool: SequencePool;
  /** Tokenizes a prompt, and marks the positions at which its cache is worth a checkpoint. */
  readonly #markedPrompt = withMarks((request, room) => this.#prompt(request, room));
  readonly #running = new Set<Generation>();
  #onIdle: (() => void) | undefined;

  constructor(options: GenerationsOptions) {
    this.#options = options;
    const { loaded } = options;
    this.#pool = new SequencePool(() => loaded.openSequence(), loaded.options.sequences, options.saved);
  }

  get running(): number {
    return [...this.#running].filter(needsSequence).length;
  }

  get waiting(): number {
    return this.#waiting.length;
  }

  enqueue(command: Command): void {
    const generation: Generation = { command, credit: new Credit('credit' in command ? command.credit : 0), cancel: new AbortController() };
    if (this.#waiting.length >= MAX_WAITING) {
      this.#end(command.id, {
        outcome: 'failed',
        code: 'BUSY',
        reason: `${MAX_WAITING} generations are already queued for this model`,
        promptTokens: 0,
        completionTokens: 0,
      });
      return;
    }
    this.#all.set(command.id, generation);
    this.#queue(generation);
    this.#options.send({ type: 'accepted', id: command.id });
    this.#startNext();
    // The agent's watchdog has been waiting since it sent the command.
    this.#options.evaluating.report();
  }

  /** Inserts a generation after those of the same or a higher priority. */
  #queue(generation: Generation): void {
    const priority = priorityOf(generation);
    const place = this.#waiting.findIndex((other) => priorityOf(other) < priority);
    if (place < 0) this.#waiting.push(generation);
    else this.#waiting.splice(place, 0, generation);
  }

  credit(id: string, tokens: number): void {
    this.#all.get(id)?.credit.grant(tokens);
  }

  cancel(id: string): void {
    const generation = this.#all.get(id);
    if (generation === undefined) return;
    generation.cancel.abort();
    generation.credit.close();
    const place = this.#waiting.indexOf(generation);
    if (place < 0) return;
    this.#waiting.splice(place, 1);
    this.#end(id, { outcome: 'cancelled', promptTokens: 0, completionTokens: 0 });
  }

  /** Cancels all generations, and resolves when the last one has released its sequence. */
  async drain(): Promise<void> {
    // Cancelling a waiting generation deletes its entry, which is safe during a Map iteration.
    for (const id of this.#all.keys()) this.cancel(id);
    if (this.#running.size === 0) return;
    await new Promise<void>((resolve) => {
      this.#onIdle = resolve;
    });
  }

  #startNext(): void {
    for (;;) {
      const { running } = this;
      const hasSequence = running < this.#options.loaded.options.sequences;
      const hasVocabularySlot = this.#running.size - running < VOCABULARY_SLOTS;
      const next = this.#waiting.find((one) => (needsSequence(one) ? hasSequence : hasVocabularySlot));
      if (next === undefined) return;
      this.#waiting.splice(this.#waiting.indexOf(next), 1);
      this.#running.add(next);
      const { command } = next;
      void ('task' in command ? this.#compute(command, next.cancel.signal) : this.#run(command, next)).then((end) => {
        this.#running.delete(next);
        this.#end(command.id, end);
        this.#startNext();
        if (this.#running.size === 0) this.#onIdle?.();
      });
    }
  }

  #end(id: string, end: GenerationEnd): void {
    this.#all.delete(id);
    this.#options.send({ type: 'ended', id, end });
  }

  async #prompt(request: PromptRequest, contextSize = this.#options.loaded.options.contextSize): Promise<PromptTokens> {
    const { resume } = request;
    const { host, loaded } = this.#options;
    const { template, tokenizer, model, purpose } = loaded;
    if (purpose !== 'text') throw new Failure('UNSUPPORTED', `the model is made for ${purpose} and does not generate text`);
    const before = checkTokens(model, resume?.tokens ?? []);
    const { parts, place }: WrittenPrompt =
      request.prompt === undefined
        ? renderOrFail(() => chatPrompt(template, request))
        : { parts: plainPrompt(model, request), place: 'free' };
    const tokens = await tokenizer.read(parts, { room: contextSize - 1 - before.length, contextSize, pause: () => yieldToEventLoop(host) });
    if (tokens.length === 0) throw new Failure('PROMPT', 'The prompt is empty.');
    return { tokens, place };
  }

  #grammar(request: GenerationRequest, place: PromptTokens['place']): GrammarState | undefined {
    const { loaded } = this.#options;
    try {
      const text = grammarFor({ loaded, request, place });
      return text === undefined ? undefined : loaded.grammar(text);
    } catch (error) {
      throw new Failure('GRAMMAR', `The grammar cannot be compiled: ${shortReason(error)}`);
    }
  }

  /** Never rejects. */
  async #compute({ id, task, tenant }: ComputeCommand, cancelled: AbortSignal): Promise<GenerationEnd> {
    const { host, loaded, evaluating, send } = this.#options;
    let promptTokens = 0;
    try {
      return await runTask(task, {
        loaded,
        pool: this.#pool,
        tenant,
        promptOf: this.#markedPrompt,
        grammarOf: (request, place) => this.#grammar(request, place),
        cancelled,
        rounds: loaded.roundsFor({ canWait: false, cancelled }),
        evaluating: (work) => evaluating.during(work),
        pause: () => yieldToEventLoop(host),
        count: (tokens) => (promptTokens += tokens),
        values: (values) => send({ type: 'values', id, values }),
      });
    } catch (error) {
      if (cancelled.aborted && error === cancelled.reason) return { outcome: 'cancelled', promptTokens, completionTokens: 0 };
      const code = error instanceof Failure ? error.code : 'ENGINE';
      if (error instanceof Failure) promptTokens = error.promptTokens;
      return { outcome: 'failed', code, reason: shortReason(error), promptTokens, completionTokens: 0 };
    }
  }

  /** Never rejects. */
  async #run(command: GenerateCommand, { credit, cancel }: Generation): Promise<GenerationEnd> {
    const { host, loaded, send } = this.#options;
    const { request, tenant } = command;
    const before = request.resume?.tokens.length ?? 0;
    let promptTokens = 0;
    let completionTokens = before;
    const batcher = createTokenBatcher(
      host,
      (batch) => {
        completionTokens = batch.from + batch.ids.length;
        send({ type: 'tokens', id: command.id, ...batch, ...(batch.from === 0 && { promptTokens }) });
      },
      before,
    );
    try {
      checkBias(loaded.model, request.sampling);
      const marked = await this.#markedPrompt(request);
      const { tokens: prompt, place } = marked;
      promptTokens = prompt.length;
      const grammar = this.#grammar(request, place);
      const pool = this.#pool;
      const rounds = loaded.roundsFor({ canWait: (request.priority ?? 0) < 0, cancelled: cancel.signal });
      const { likelihoods, ...result } = await runGeneration({
        loaded,
        pool,
        tenant,
        prompt,
        marked,
        place,
        grammar,
        request,
        credit,
        batcher,
        cancelled: cancel.signal,
        rounds,
        likelihoods: command.likelihoods === true,
        drafts: command.drafts === true,
        onEnding: (ending) => send({ type: 'ending', id: command.id, ending }),
      });
      const proof = { prompt: tokensDigestOf(prompt, sha256), ...loaded.origin, ...(likelihoods && { likelihoods: [...likelihoods] }) };
      return { ...result, promptTokens, proof };
    } catch (error) {
      batcher.flush();
      if (cancel.signal.aborted && error === cancel.signal.reason) return { outcome: 'cancelled', promptTokens, completionTokens };
      const code = error instanceof Failure ? error.code : 'ENGINE';
      if (error instanceof Failure) promptTokens = error.promptTokens;
      return { outcome: 'failed', code, reason: shortReason(error), promptTokens, completionTokens };
    }
  }
}

/** Runs the model's chat template, and converts its errors to `Failure`. */
function renderOrFail(prompt: () => WrittenPrompt): WrittenPrompt {
  try {
    return prompt();
  } catch (error) {
    if (error instanceof Failure) throw error;
    throw new Failure('PROMPT', `The model's chat template refuses the messages: ${shortReason(error)}`);
  }
}

/** Yields to the event loop. */
function yieldToEventLoop({ scheduler }: Host): Promise<void> {
  return new Promise((resolve) => scheduler.yieldThen(resolve));
}

/** The engine would silently ignore a bias on a token outside the vocabulary. */
function checkBias(model: LlamaModel, sampling: SamplingOptions): void {
  const problem = biasProblem(sampling, model.fileInfo.metadata.tokenizer?.ggml?.tokens.length ?? 0);
  if (problem !== null) throw new Failure('PROMPT', problem);
}
