import { hasImages } from '#contract/inference/chat-image.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import { isVocabularyTask, type ModelTask } from '#contract/inference/model-task.ts';
import { relevanceOf } from '#contract/inference/relevance.ts';
import { UPSTREAM_CONTEXT } from '#contract/inference/models.ts';
import { DEFAULT_TEXT_TOKENS, NO_TOKEN_LIMIT } from '#contract/inference/sampling.ts';

import { ServedError } from '../http-engine/http-client.ts';
import { type PingedServer, tolerateSilence } from '../http-engine/long-silence.ts';
import type { Completion, CompletionEnd, ServedBackend } from '../http-engine/served-engine.ts';
import { computeByHttp, type ServedTask, type TaskCall } from '../http-engine/served-tasks.ts';
import { StallWatch } from '../http-engine/stall-watch.ts';
import { createTokenBatcher } from '../token-batcher.ts';
import { type KnownTemplate, templateSource, type TemplateSource } from './hidden-template.ts';
import { completeByOllama } from './ollama-chat.ts';
import { refusingRepeatedFailure } from './repeated-failure.ts';
import { type ObservedServer, withSigns } from './server-signs.ts';
import { SharedContext } from './shared-context.ts';
import { completeByUpstream } from './upstream-chat.ts';
import { inAcceptedForm } from './upstream-conversation.ts';
import { UpstreamInfill } from './upstream-infill.ts';
import { withReadableInputs } from './upstream-inputs.ts';
import { routedTraits } from './upstream-kind.ts';
import { hasTokenizer, isLikeVllm } from './server-kinds.ts';
import { shielded } from './upstream-shield.ts';
import { tokenizeByUpstream, tokenReader, withinContext } from './upstream-tokens.ts';
import type { UpstreamTraits } from './upstream-traits.ts';

/** The part of an engine that does not depend on who runs the server. */

interface Server extends PingedServer, ObservedServer {
  /** The server has requests and produces nothing. */
  readonly onStall: (reason: string) => void;
  /** Probes have shown whether the hidden template renders tools. */
  readonly onTemplate?: ((template: KnownTemplate) => void) | undefined;
}

/** Call `cancelProbe` when the engine ends. */
export function upstreamRequests(
  server: Server,
  traits: UpstreamTraits,
): Omit<ServedBackend, 'open' | 'close'> & Pick<StallWatch, 'cancelProbe'> {
  const watch = new StallWatch(server.host, server.onStall, !hasTokenizer(traits.kind));
  const templateFor = templateSource(server, traits, server.onTemplate);
  const complete = completer(server, traits, watch, templateFor);
  const compute = computer(server, traits, watch, templateFor);
  return {
    pid: undefined,
    complete: (work) => ((work.request.priority ?? 0) < 0 ? withSigns(server, traits, work, complete) : complete(work)),
    compute: (work) => ('canWait' in work.task ? withSigns(server, traits, work, compute) : compute(work)),
    cancelProbe: () => watch.cancelProbe(),
  };
}

function completer(server: Server, traits: UpstreamTraits, watch: StallWatch, templateFor: TemplateSource): ServedBackend['complete'] {
  const { host, http, model } = server;
  const { kind, canReason, efforts, contextSize } = traits;
  const root = { host, http: server.root, model, kind };
  const infill = new UpstreamInfill({ ...root, http }, root);
  const context = new SharedContext(root, traits);
  const send = async (completion: Completion): Promise<CompletionEnd> =>
    kind === 'ollama'
      ? completeByOllama({ ...root, canReason }, completion)
      : completeByUpstream({ ...root, http, efforts }, await withinContext(root, contextSize, completion));

  const sendLimited = ({ request, ...rest }: Completion, maxTokens: number): Promise<CompletionEnd> =>
    send({ ...rest, request: { ...request, sampling: { ...request.sampling, maxTokens } } });

  /** An unknown server needs a limit for a text completion, and cannot count its prompt. A limit that it refuses is halved. */
  const sendLongest = (completion: Completion, limit: number): Promise<CompletionEnd> =>
    sendLimited(completion, limit).catch((error: unknown) => {
      const isRefused = error instanceof ServedError && error.status === 400 && /tokens/.test(error.message);
      if (!isRefused || limit <= DEFAULT_TEXT_TOKENS) throw error;
      return sendLongest(completion, limit >> 1);
    });

  /** Some servers refuse a limit that exceeds the rest of the context, where other engines stop at its end. They quote the limit. */
  function sendWithinContext(completion: Completion): Promise<CompletionEnd> {
    const { sampling, messages, prompt = '' } = completion.request;
    if (kind === 'other' && messages === undefined && sampling.maxTokens === NO_TOKEN_LIMIT) {
      const size = contextSize ?? UPSTREAM_CONTEXT;
      return sendLongest(completion, Math.max(size - prompt.length, size >> 1));
    }
    return send(completion).catch((error: unknown) => {
      const isRefused = error instanceof ServedError && error.code === 'CONTEXT_LENGTH' && error.status !== undefined;
      const mayBeLimit = sampling.maxTokens !== NO_TOKEN_LIMIT && (isLikeVllm(kind) || (kind === 'other' && messages !== undefined));
      if (!isRefused || !mayBeLimit || !new RegExp(`\\b${sampling.maxTokens}\\b`).test(error.message)) throw error;
      return sendLimited(completion, NO_TOKEN_LIMIT);
    });
  }

  const probeFor = ({ request, options }: Completion) => {
    const input = request.messages === undefined ? { prompt: 'Hi' } : { messages: [{ role: 'user' as const, content: 'Hi' }] };
    const small: GenerationRequest = { ...input, sampling: { maxTokens: 1, temperature: 1, topP: 1, seed: 0, stop: [] }, givenFields: [] };
    const unheard = { batcher: createTokenBatcher(host, () => {}), take: () => Promise.resolve(), onProgress() {}, onPrompt() {} };
    return (signal: AbortSignal) => send({ ...unheard, request: small, options, signal });
  };

  return async (completion) => {
    let hasBegun = false;
    const take = (): Promise<void> => {
      hasBegun = true;
      watch.onOutput();
      return watch.paused(completion.take());
    };
    async function complete(watched: Completion): Promise<CompletionEnd> {
      const sendForm = (request: GenerationRequest): Promise<CompletionEnd> =>
        context.run({ ...watched, request }, () => sendWithinContext({ ...watched, request }));
      const template = await templateFor(watched.request, watched.signal);
      const filled = await infill.prepare(watched.request, watched.signal);
      const request = await shielded(root, await withReadableInputs(root, traits, filled, watched.signal), watched.signal);
      const mayRepeat = (): boolean => !hasBegun;
      const probe = (): Promise<CompletionEnd> => probeFor(completion)(watched.signal);
      return refusingRepeatedFailure(() => inAcceptedForm(request, template, sendForm, mayRepeat), probe, mayRepeat);
    }
    // Once a reply has begun, a server has reason to be silent only while it collects a tool call.
    const mayBeSilent = (): boolean => !hasBegun || kind === 'ollama' || completion.request.toolUse !== undefined;
    const queueMovedAt = (): number => (hasBegun ? 0 : watch.lastOutputAt);
    const end = await watch.during(
      probeFor(completion),
      () =>
        tolerateSilence({ ...server, mayBeSilent, queueMovedAt }, { ...completion, take, onPromptProgress: watch.onProgress }, complete),
      completion,
    );
    if (end.outcome !== 'cancelled') watch.onOutput();
    return hasImages(completion.request) ? { ...end, proof: { engine: `upstream ${kind}` } } : end;
  };
}

function computer(server: Server, listed: UpstreamTraits, watch: StallWatch, templateFor: TemplateSource): ServedBackend['compute'] {
  const { host, http, model } = server;
  const { kind } = listed;
  const root = { host, http: server.root, model, kind };
  const traitsFor = routedTraits(server.root, model ?? '', listed);

  async function send(work: ServedTask): Promise<number> {
    const { modelKind, isCausal, contextSize, inputLimit } = await traitsFor(work.signal);
    // The coordinator does not know the kind behind a router, or if this request has started the server.
    if (modelKind === 'rerank' && work.task.kind === 'embedding')
      throw new ServedError('PROMPT', 'its kind is rerank; send the request to /v1/rerank');
    const scoreOf = (output: number): number => (kind === 'llama-server' && isCausal !== true ? relevanceOf(output, '') : output);
    const tokenizer: TaskCall['tokenizer'] = hasTokenizer(kind)
      ? { read: tokenReader(root, work.signal), contextSize: inputLimit ?? contextSize, truncates: isLikeVllm(kind) }
      : undefined;
    const isOllama = kind === 'ollama';
    return computeByHttp(isOllama ? server.root : http, { model, prefix: '', isOllama, scoreOf, tokenizer }, work);
  }

  async function tokenize(work: ServedTask): Promise<number> {
    const { task } = work;
    if (!hasTokenizer(kind)) return send(work);
    if (task.kind !== 'tokenize-prompt') return tokenizeByUpstream(root, work);
    const template = await templateFor(task.request, work.signal);
    const asked = await shielded(root, task.request, work.signal);
    return inAcceptedForm(asked, template, (request) => tokenizeByUpstream(root, { ...work, task: { ...task, request } }));
  }

  return async (work) => {
    // A hung server may still tokenize.
    if (isVocabularyTask(work.task)) return tolerateSilence(server, work, tokenize);
    const isRanking = work.task.kind === 'rerank';
    const small: ModelTask = isRanking ? { kind: 'rerank', query: 'Hi', documents: ['Hi'] } : { kind: 'embedding', inputs: ['Hi'] };
    const values: ServedTask['values'] = (computed) => {
      watch.onOutput();
      work.values(computed);
    };
    return watch.during(
      (signal) => send({ task: small, signal, values() {}, onProgress() {} }),
      () => tolerateSilence({ ...server, queueMovedAt: () => watch.lastOutputAt }, { ...work, values }, send),
      work,
    );
  };
}
