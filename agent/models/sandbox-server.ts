import type { Dispatcher } from 'undici';

import type { RunningProcess } from '#agent/drivers/driver.ts';
import type { StartEngine } from '#agent/inference/engine.ts';
import { createHttpClient, type HttpClient, ServedError } from '#agent/inference/http-engine/http-client.ts';
import { serveEngine } from '#agent/inference/http-engine/served-engine.ts';
import { describeCards, type ListedModel, modelCards } from '#agent/inference/upstream/upstream-models.ts';
import { UNKNOWN_TRAITS } from '#agent/inference/upstream/upstream-traits.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream.ts';
import type { ServerOrder } from '#contract/inference/model-server.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { messageOf } from '#runtime/errors.ts';

import { termsOf, type UpstreamOffers } from './upstream-offers.ts';

const POLL_MS = 200;
/** The time in which a crashed server reports its own exit. The coordinator cancels the job of a withdrawn one after twice that. */
const EXIT_MS = 1_500;
const PROBE_TIMEOUT_MS = 30_000;
/** Only the Host header comes from this URL. Every connection is made inside the sandbox. */
const ORIGIN = 'http://localhost';

export interface SandboxServerArgs {
  readonly job: string;
  readonly order: ServerOrder;
  readonly host: Host;
  readonly offers: UpstreamOffers | undefined;
  /** These end the attempt, with and without a failure. */
  readonly fail: (reason: string) => void;
  readonly release: () => void;
}

/**
 * Offers the model of the server that one attempt runs.
 *
 *   starting ──it answers──▶ offered ──it stops answering, or its attempt is ending──▶ withdrawn
 *   offered ──the agent unloads the model──▶ unloading ──its processes have ended──▶ withdrawn
 */
export class SandboxServer {
  readonly #args: SandboxServerArgs;
  #state: 'starting' | 'offered' | 'unloading' | 'withdrawn' = 'starting';
  #failing: Cancellable | undefined;
  #dispatcher: Dispatcher | undefined;
  #onExit: ((reason: string) => void) | undefined;

  constructor(args: SandboxServerArgs) {
    this.#args = args;
  }

  started(process: RunningProcess): void {
    this.#offerWhenReady(process).catch((error: unknown) => this.#args.fail(messageOf(error)));
  }

  /** An unload ends only with the processes, because an erasure of prompts waits for it. */
  withdraw(haveProcessesEnded = false): void {
    this.#failing?.cancel();
    if (this.#state === 'withdrawn') return;
    if (this.#state !== 'starting') this.#args.offers?.set(this, []);
    if (this.#state === 'unloading' && !haveProcessesEnded) return;
    this.#state = 'withdrawn';
    this.#onExit?.('its server has stopped');
    void this.#dispatcher?.destroy();
  }

  #lose(reason: string): void {
    if (this.#state !== 'offered') return;
    this.withdraw();
    this.#failing = this.#args.host.scheduler.after(EXIT_MS, () => this.#args.fail(reason));
  }

  async #offerWhenReady(process: RunningProcess): Promise<void> {
    const { job, order, host, offers } = this.#args;
    const startedAt = host.clock.now();
    if (process.sandbox?.()?.isProxyPort?.(order.port) === true)
      throw new Error(`the sandbox uses port ${order.port} for its network access: let the server listen on another`);
    this.#dispatcher = await this.#connectTo(process);
    const root = createHttpClient(ORIGIN, undefined, this.#dispatcher);
    const http = createHttpClient(`${ORIGIN}/v1`, undefined, this.#dispatcher);
    for (;;) {
      const listed = await readModels(root, http).catch((error: unknown) => (error instanceof ServedError ? error : Promise.reject(error)));
      const startMs = host.clock.now() - startedAt;
      if (this.#state !== 'starting') return;
      if (Array.isArray(listed)) {
        const model = listed.find(({ id }) => id === order.model) ?? listed[0];
        const terms = termsOf(order.sha256, model ?? UNKNOWN_TRAITS);
        this.#state = 'offered';
        return offers?.set(this, [{ name: order.model, ...terms, replica: { job, startMs }, engine: this.#engineOf(root, http, model) }]);
      }
      if (listed.status === 401)
        throw new Error('the server asks for an API key: start it without one, because only the grid can reach it');
      if (startMs >= order.startSeconds * 1_000)
        throw new Error(
          `the server was not ready on port ${order.port} after ${order.startSeconds} s (${listed.message.slice(0, 500)}): check --port, or raise --start-timeout`,
        );
      await pause(host, POLL_MS);
    }
  }

  async #connectTo(process: RunningProcess): Promise<Dispatcher> {
    const { Agent } = await import('undici');
    const connect = async () => process.sandbox?.()?.loopback?.()?.connect(this.#args.order.port);
    return new Agent({
      connect: (_options, done) =>
        void connect()
          .catch(() => null)
          .then((socket) => {
            if (socket) return done(null, socket.setNoDelay());
            done(new Error('nothing listens on its port'), null);
            this.#lose('the server has closed its port');
          }),
    });
  }

  #engineOf(root: HttpClient, http: HttpClient, model: ListedModel | undefined): StartEngine {
    const { host, release } = this.#args;
    const ping = (signal: AbortSignal): Promise<boolean> => checkHealth(root, signal);
    const start: StartEngine = (events) =>
      serveEngine(host, events, (onExit) => {
        this.#onExit = onExit;
        return {
          ...upstreamRequests({ host, ping, http, root, model: model?.id }, model ?? UNKNOWN_TRAITS),
          open: ({ contextSize }) => Promise.resolve({ memoryBytes: 0, contextSize }),
          close: (how) => {
            if (how === 'at once') this.#lose('the server has stopped answering');
            if (this.#state !== 'offered') return;
            this.#state = 'unloading';
            release();
          },
        };
      });
    return (events) => ({ ...start(events), isJob: true });
  }
}

/** Returns whether the server has a health route. @throws ServedError if it does not answer, or is unhealthy */
function checkHealth(root: HttpClient, signal: AbortSignal): Promise<boolean> {
  return root.probe('/health', signal).then(
    () => true,
    (error: unknown) => (error instanceof ServedError && error.status === 404 ? false : Promise.reject(error)),
  );
}

/** A healthy server need not list its model: `transformers serve` does not list a local folder. @throws ServedError until it is ready */
async function readModels(root: HttpClient, http: HttpClient): Promise<ListedModel[]> {
  const isHealthy = await checkHealth(root, AbortSignal.timeout(PROBE_TIMEOUT_MS));
  const cards = await modelCards(http).catch((error: unknown) =>
    isHealthy && error instanceof ServedError && (error.status === 404 || error.status === 500) ? [] : Promise.reject(error),
  );
  return describeCards(root, cards);
}
