import type { EngineEvents, StartEngine } from '#agent/inference/engine.ts';
import type { Host } from '#runtime/actor/host.ts';

import { createHttpClient } from '../http-engine/http-client.ts';
import { type ServedBackend, serveEngine } from '../http-engine/served-engine.ts';
import type { KnownTemplate } from './hidden-template.ts';
import type { ObservedServer } from './server-signs.ts';
import { upstreamRequests } from './upstream-backend.ts';
import { ModelList } from './upstream-models.ts';
import { rootOf, UNKNOWN_TRAITS, type UpstreamTraits } from './upstream-traits.ts';

export interface UpstreamOptions extends Pick<ObservedServer, 'outages'> {
  readonly host: Host;
  /** Up to and including `/v1`. */
  readonly url: string;
  readonly key: string | undefined;
  /** The upstream's name for the model. */
  readonly model: string;
  /** From `describeCards`. */
  readonly traits?: UpstreamTraits;
  /** Aborted when the server has stopped, which ends a running engine. */
  readonly stopped?: AbortSignal;
  /** Probes have shown whether the hidden template renders tools. */
  readonly onTemplate?: (template: KnownTemplate) => void;
}

/** A model of an OpenAI-compatible server, such as vLLM, Ollama or another grid. It takes no memory of this machine. */
export function upstream(options: UpstreamOptions): StartEngine {
  let { traits = UNKNOWN_TRAITS } = options;
  // The offer outlives a load, and so must the observation that it reports.
  function onTemplate(template: KnownTemplate): void {
    traits = { ...traits, template };
    options.onTemplate?.(template);
  }
  return (events: EngineEvents) => serveEngine(options.host, events, (onExit) => createBackend({ ...options, onTemplate }, traits, onExit));
}

function createBackend(
  { host, url, key, model, stopped, outages, onTemplate }: UpstreamOptions,
  traits: UpstreamTraits,
  onExit: (reason: string) => void,
): ServedBackend {
  const http = createHttpClient(url, key);
  const ping = (signal: AbortSignal) => http.get('/models', ModelList, signal);
  const requests = upstreamRequests(
    { host, ping, http, root: createHttpClient(rootOf(url), key), model, url, outages, onStall: onExit, onTemplate },
    traits,
  );
  function end(reason: string): void {
    stopped?.removeEventListener('abort', onStopped);
    requests.cancelProbe();
    host.scheduler.microtask(() => onExit(reason));
  }
  const onStopped = (): void => end(`the upstream at ${url} has stopped`);
  stopped?.addEventListener('abort', onStopped);
  return {
    ...requests,
    async open({ contextSize }, signal) {
      const { data } = await ping(signal);
      if (!data.some(({ id }) => id === model)) throw new Error(`the upstream at ${url} does not have the model ${model} any more`);
      return { memoryBytes: 0, contextSize };
    },
    close: () => end('the upstream is not used any more'),
  };
}
