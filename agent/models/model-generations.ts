import type { Contribute } from '#agent/state/contribution.ts';
import type { GenerationHandle } from '#agent/inference/engine-client.ts';
import type { InferenceHost } from '#agent/inference/inference-host.ts';
import type { GenerationOutcome, GenerationSink } from '#agent/inference/running-generations.ts';
import { hasImages } from '#contract/inference/chat-image.ts';

import { type AnswerSigner, createAnswerSigner, type Signatory, type SignedParts } from './answer-signer.ts';
import type { GenerationLogs } from './generation-logs.ts';
import type { ComputeOrder, GenerateOrder } from './models.protocol.ts';
import type { ServingArgs } from './served-models.ts';
import { TokenOutlet } from './token-outlet.ts';

export interface GenerationArgs extends Pick<ServingArgs, 'host' | 'send'> {
  /** Signs completions. */
  readonly signatory: Signatory;
  readonly contribute?: Contribute | undefined;
  /** The logs of generations that a coordinator may reattach to. */
  readonly logs: GenerationLogs;
}

/** The engine that serves a model here, and what its completions are signed as. */
export interface ServingEngine {
  readonly inference: InferenceHost;
  readonly takesImages: boolean;
  readonly signed: SignedParts;
}

interface Running {
  readonly inference: InferenceHost;
  readonly handle: GenerationHandle;
  readonly tenant: string | undefined;
}

/** The generations and tasks that run on this machine's models, and their reports to the grid. */
export class ModelGenerations {
  readonly #args: GenerationArgs;
  readonly #changed: () => void;
  readonly #running = new Map<string, Running>();

  /** @param changed called when one has started or ended */
  constructor(args: GenerationArgs, changed: () => void) {
    this.#args = args;
    this.#changed = changed;
  }

  get running(): Running[] {
    return [...this.#running.values()];
  }

  generate(order: GenerateOrder, served: ServingEngine | undefined): void {
    const { generation, model, request, tenant, note, receipt, announceEnd, drafts, followsHang } = order;
    const { host, signatory, logs, send } = this.#args;
    if (served === undefined) return this.#failed(generation, 'the model is not loaded here');
    // The model's engine would silently ignore the images.
    if (hasImages(request) && !served.takesImages) return this.#failed(generation, 'it does not accept images', 'UNSUPPORTED');
    if (note !== undefined) logs.open({ generation, model, request, note, cancel: () => handle.cancel() });
    const outlet = new TokenOutlet({
      generation,
      first: request.resume?.tokens.length ?? 0,
      host,
      send: (message, taken) => logs.tokens(message, taken),
      credit: (tokens) => handle.credit(tokens),
    });
    const signer = receipt && createAnswerSigner(signatory, { generation, ...served.signed, request });
    const handle = served.inference.generate(
      { generation, request, tenant, followsHang, likelihoods: receipt, drafts },
      {
        tokens(from, tokens, text, logprobs) {
          signer?.append(tokens, text);
          outlet.add(from, tokens, text, logprobs);
        },
        ...(request.messages && { prompt: (tokens: number) => outlet.prompt(tokens) }),
        alive: () => outlet.alive(),
        ending: (ending) => {
          outlet.flush();
          if (announceEnd === true) send({ type: 'generationEnding', generation, ...ending });
        },
        ended: (end) => {
          outlet.flush();
          this.#tellEnd(generation, end, signer);
        },
      },
    );
    this.#onStarted(generation, served.inference, handle, tenant);
  }

  compute({ generation, task, tenant, followsHang }: ComputeOrder, inference: InferenceHost | undefined): void {
    const { send } = this.#args;
    if (inference === undefined) return this.#failed(generation, 'the model is not loaded here');
    const sink: GenerationSink = {
      tokens() {},
      values: (values) => send({ type: 'values', generation, ...values }),
      alive: () => send({ type: 'values', generation, from: 0 }),
      ended: (end) => this.#tellEnd(generation, end),
    };
    this.#onStarted(generation, inference, inference.compute({ generation, task, tenant, followsHang }, sink), tenant);
  }

  cancel(generation: string): void {
    this.#running.get(generation)?.handle.cancel();
  }

  cancelWhere(matches: (inference: InferenceHost, generation: string) => boolean): void {
    for (const [generation, { inference, handle }] of this.#running) if (matches(inference, generation)) handle.cancel();
  }

  #onStarted(generation: string, inference: InferenceHost, handle: GenerationHandle, tenant: string | undefined): void {
    this.#running.set(generation, { inference, handle, tenant });
    this.#changed();
  }

  #tellEnd(generation: string, end: GenerationOutcome, signer?: AnswerSigner): void {
    this.#running.delete(generation);
    this.#changed();
    const { outcome, promptTokens, completionTokens, retryable } = end;
    this.#args.contribute?.({ modelRequests: outcome === 'failed' || outcome === 'cancelled' ? 0 : 1, tokens: completionTokens });
    const more =
      end.outcome === 'failed'
        ? { code: end.code, reason: end.reason, ...(end.retryAfterMs === undefined ? {} : { retryAfterMs: end.retryAfterMs }) }
        : {
            ...(end.cachedTokens !== undefined && { cachedTokens: end.cachedTokens }),
            ...(end.drafts && { drafts: end.drafts }),
            ...(end.signs && { signs: end.signs }),
          };
    const receipt = signer?.sign(end);
    const signed = receipt === undefined || receipt === null ? {} : { receipt };
    this.#args.logs.ended({ type: 'generationEnded', generation, outcome, promptTokens, completionTokens, ...more, retryable, ...signed });
  }

  #failed(generation: string, reason: string, code: 'NOT_READY' | 'UNSUPPORTED' = 'NOT_READY'): void {
    const counts = { promptTokens: 0, completionTokens: 0 };
    this.#args.send({ type: 'generationEnded', generation, outcome: 'failed', code, ...counts, reason, retryable: code === 'NOT_READY' });
  }
}
