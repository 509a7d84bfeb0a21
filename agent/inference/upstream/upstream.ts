import type { EngineEvents, StartEngine } from '#agent/inference/engine.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import { isVocabularyTask } from '#contract/inference/model-task.ts';
import type { Host } from '#runtime/actor/host.ts';

import { createHttpClient, type HttpClient } from '../http-engine/http-client.ts';
import { tolerateSilence, type PingedServer } from '../http-engine/long-silence.ts';
import { type Completion, type CompletionEnd, type ServedBackend, serveEngine } from '../http-engine/served-engine.ts';
import { computeByHttp, type ServedTask } from '../http-engine/served-tasks.ts';
import { completeByOllama } from './ollama-chat.ts';
import { completeByUpstream, type UpstreamModel } from './upstream-chat.ts';
import { ModelList } from './upstream-models.ts';
import { tokenizeByUpstream, withinContext } from './upstream-tokens.ts';
import { rootOf, UNKNOWN_TRAITS, type UpstreamTraits } from './upstream-traits.ts';

export interface UpstreamOptions {
  readonly host: Host;
  /** Up to and including `/v1`. */
  readonly url: string;
  readonly key: string | undefined;
  /** The upstream's name for the model. */
  readonly model: string;
  /** From `describeCards`. */
  readonly traits?: UpstreamTraits;
}

/** A model of an OpenAI-compatible server, such as vLLM, Ollama or another grid. It takes no memory of this machine. */
export function upstream(options: UpstreamOptions): StartEngine {
  return (events: EngineEvents) => serveEngine(options.host, events, (onExit) => createBackend(options, onExit));
}

function createBackend(
  { host, url, key, model, traits = UNKNOWN_TRAITS }: UpstreamOptions,
  onExit: (reason: string) => void,
): ServedBackend {
  const http = createHttpClient(url, key);
  const ping = (signal: AbortSignal) => http.get('/models', ModelList, signal);
  return {
    ...upstreamRequests({ host, ping, http, root: createHttpClient(rootOf(url), key), model }, traits),
    async open({ contextSize }, signal) {
      const { data } = await ping(signal);
      if (!data.some(({ id }) => id === model)) throw new Error(`the upstream at ${url} does not have the model ${model} any more`);
      return { memoryBytes: 0, contextSize };
    },
    close: () => host.scheduler.microtask(() => onExit('the upstream is not used any more')),
  };
}

/** The part of an engine that does not depend on who runs the server. `http` is for its `/v1`. */
export function upstreamRequests(
  server: PingedServer & Pick<UpstreamModel, 'http' | 'model'> & { readonly root: HttpClient },
  { kind, canReason, efforts, contextSize }: UpstreamTraits,
): Omit<ServedBackend, 'open' | 'close'> {
  const { host, http, root, model } = server;
  const compute = (work: ServedTask): Promise<number> =>
    isVocabularyTask(work.task) && kind !== 'ollama' && kind !== 'other'
      ? tokenizeByUpstream({ host, http: root, model, kind }, work)
      : computeByHttp(http, { model, prefix: '' }, work);
  const complete = async (completion: Completion): Promise<CompletionEnd> =>
    kind === 'ollama'
      ? completeByOllama({ host, http: root, model, canReason }, completion)
      : completeByUpstream(
          { host, http, model, kind, efforts },
          await withinContext({ host, http: root, model, kind }, contextSize, completion),
        );
  let lastOutputAt = 0;
  return {
    pid: undefined,
    async complete(completion) {
      let hasBegun = false;
      const take = (): Promise<void> => {
        hasBegun = true;
        lastOutputAt = host.clock.now();
        return completion.take();
      };
      // Once a reply has begun, a server has reason to be silent only while it collects a tool call.
      const mayBeSilent = (): boolean => !hasBegun || kind === 'ollama' || completion.request.toolUse !== undefined;
      const queueMovedAt = (): number => (hasBegun ? 0 : lastOutputAt);
      const end = await tolerateSilence({ ...server, mayBeSilent, queueMovedAt }, { ...completion, take }, complete);
      return hasImages(completion.request) ? { ...end, proof: { engine: `upstream ${kind}` } } : end;
    },
    compute: (task) => tolerateSilence(server, task, compute),
  };
}
