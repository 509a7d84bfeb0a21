import type { EngineEvents, StartEngine } from '#agent/inference/engine.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import type { Host } from '#runtime/actor/host.ts';

import { createHttpClient } from '../http-engine/http-client.ts';
import { tolerateSilence } from '../http-engine/long-silence.ts';
import { type Completion, type CompletionEnd, type ServedBackend, serveEngine } from '../http-engine/served-engine.ts';
import { computeByHttp, type ServedTask } from '../http-engine/served-tasks.ts';
import { completeByOllama } from './ollama-chat.ts';
import { completeByUpstream } from './upstream-chat.ts';
import { ModelList } from './upstream-models.ts';
import { rootOf, UNKNOWN_TRAITS, type UpstreamTraits } from './upstream-traits.ts';

export interface UpstreamOptions {
  readonly host: Host;
  /** Up to and including `/v1`. */
  readonly url: string;
  readonly key: string | undefined;
  /** The upstream's name for the model. */
  readonly model: string;
  /** From `upstreamModels`. */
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
  const { kind, canReason, efforts } = traits;
  const http = createHttpClient(url, key);
  const server = { host, ping: (signal: AbortSignal) => http.get('/models', ModelList, signal) };
  const compute = (task: ServedTask): ReturnType<typeof computeByHttp> => computeByHttp(http, { model, prefix: '' }, task);
  const complete = (completion: Completion): Promise<CompletionEnd> =>
    kind === 'ollama'
      ? completeByOllama({ host, http: createHttpClient(rootOf(url), key), model, canReason }, completion)
      : completeByUpstream({ host, http, model, kind, efforts }, completion);
  return {
    pid: undefined,
    async open({ contextSize }, signal) {
      const { data } = await server.ping(signal);
      if (!data.some(({ id }) => id === model)) throw new Error(`the upstream at ${url} does not have the model ${model} any more`);
      return { memoryBytes: 0, contextSize };
    },
    async complete(completion) {
      // Other servers have their model loaded and stream their calls, so their silence is a fault.
      const mayBeSilent = kind === 'ollama' || hasImages(completion.request);
      const end = await (mayBeSilent ? tolerateSilence(server, completion, complete) : complete(completion));
      return hasImages(completion.request) ? { ...end, proof: { engine: `upstream ${kind}` } } : end;
    },
    compute: (task) => (kind === 'ollama' ? tolerateSilence(server, task, compute) : compute(task)),
    close: () => host.scheduler.microtask(() => onExit('the upstream is not used any more')),
  };
}
