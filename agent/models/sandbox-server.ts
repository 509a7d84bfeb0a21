import type { Dispatcher } from 'undici';

import type { IdentifyFiles } from '#agent/access/file-stamp.ts';
import type { RunningProcess } from '#agent/drivers/driver.ts';
import type { StartEngine } from '#agent/inference/engine.ts';
import { createHttpClient, type HttpClient, ServedError } from '#agent/inference/http-engine/http-client.ts';
import { serveEngine } from '#agent/inference/http-engine/served-engine.ts';
import type { ObservedServer } from '#agent/inference/upstream/server-signs.ts';
import { sharesContext } from '#agent/inference/upstream/shared-context.ts';
import { upstreamRequests } from '#agent/inference/upstream/upstream-backend.ts';
import { describeCards, type ListedModel, modelCards } from '#agent/inference/upstream/upstream-models.ts';
import { UNKNOWN_TRAITS, type UpstreamTraits } from '#agent/inference/upstream/upstream-traits.ts';
import type { ServerOrder } from '#contract/inference/model-server.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import { messageOf } from '#runtime/errors.ts';

import { CrashGuard } from './crash-guard.ts';
import { termsOf, type UpstreamOffers } from './upstream-offers.ts';

const POLL_MS = 200;
/** The time in which a crashed server reports its own exit. The coordinator cancels the job of a withdrawn one after twice that. */
const EXIT_MS = 1_500;
const PROBE_TIMEOUT_MS = 30_000;
const CHECK_TIMEOUT_MS = 5_000;
/** Only the Host header comes from this URL. Every connection is made inside the sandbox. */
const ORIGIN = 'http://localhost';

export interface SandboxServerArgs {
  readonly job: string;
  readonly order: ServerOrder;
  readonly command: readonly string[];
  readonly host: Host;
  readonly offers: UpstreamOffers | undefined;
  /** Called when the server starts. */
  readonly watchFiles: () => IdentifyFiles | undefined;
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
  readonly #crashGuard: CrashGuard;
  #root: HttpClient | undefined;
  #state: 'starting' | 'offered' | 'unloading' | 'withdrawn' = 'starting';
  #failing: Cancellable | undefined;
  #dispatcher: Dispatcher | undefined;
  #onExit: ((reason: string) => void) | undefined;

  constructor(args: SandboxServerArgs) {
    this.#args = args;
    const { order, host, offers } = args;
    const records = offers?.crashes ?? new Map();
    const ping = async (signal: AbortSignal): Promise<unknown> => this.#root && checkHealth(this.#root, signal);
    this.#crashGuard = new CrashGuard({ server: order.sha256, host, ping, records, checkServer: () => this.#check() });
  }

  started(process: RunningProcess): void {
    this.#offerWhenReady(process).catch((error: unknown) => this.#args.fail(messageOf(error)));
  }

  /** An unload ends only with the processes, because an erasure of prompts waits for it. */
  withdraw(haveProcessesEnded = false): void {
    this.#failing?.cancel();
    if (this.#state === 'withdrawn') return;
    if (this.#state === 'offered' && haveProcessesEnded) this.#crashGuard.serverFailed('its server has stopped');
    if (this.#state !== 'starting') this.#args.offers?.set(this, []);
    if (this.#state === 'unloading' && !haveProcessesEnded) return;
    this.#state = 'withdrawn';
    // The crash guard first ends its requests, each with its own reason.
    this.#args.host.scheduler.after(0, () => {
      this.#onExit?.('its server has stopped');
      void this.#dispatcher?.destroy();
    });
  }

  #lose(reason: string, how?: 'hung'): void {
    if (this.#state !== 'offered') return;
    this.#crashGuard.serverFailed(reason, how);
    this.withdraw();
    this.#failing = this.#args.host.scheduler.after(EXIT_MS, () => this.#args.fail(reason));
  }

  /** A server that takes long to answer may only be busy. */
  async #check(): Promise<void> {
    const signal = AbortSignal.timeout(CHECK_TIMEOUT_MS);
    await (this.#root && checkHealth(this.#root, signal))?.catch((error: unknown) => {
      if (!signal.aborted) this.#lose(`the server has failed (${messageOf(error).slice(0, 500)})`);
    });
  }

  async #offerWhenReady(process: RunningProcess): Promise<void> {
    const { job, order, command, host, offers, watchFiles } = this.#args;
    const files = watchFiles();
    const outages = { lastAt: host.clock.wall() };
    const startedAt = host.clock.now();
    if (process.sandbox?.()?.isProxyPort?.(order.port) === true)
      throw new Error(`the sandbox uses port ${order.port} for its network access: let the server listen on another`);
    this.#dispatcher = await this.#connectTo(process);
    const root = createHttpClient(ORIGIN, undefined, this.#dispatcher);
    this.#root = root;
    const http = createHttpClient(`${ORIGIN}/v1`, undefined, this.#dispatcher);
    for (;;) {
      const listed = await readModels(root, http).catch((error: unknown) => (error instanceof ServedError ? error : Promise.reject(error)));
      const startMs = host.clock.now() - startedAt;
      if (this.#state !== 'starting') return;
      if (Array.isArray(listed)) {
        const model = chooseModel(listed, order);
        const traits = model === undefined ? UNKNOWN_TRAITS : { ...model, sharesContext: sharesContext(model, command) };
        const engine = this.#engineOf({ root, http, model: model?.id ?? order.serverModel, files, outages }, traits);
        this.#state = 'offered';
        return offers?.set(this, [{ name: order.model, ...termsOf(order.sha256, traits), replica: { job, startMs }, engine }]);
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

  #engineOf(server: Omit<ObservedServer, 'host'>, traits: UpstreamTraits): StartEngine {
    const { host, release, offers } = this.#args;
    const onTemplate = (): void => offers?.observe(engine, { takesTools: true });
    const ping = (signal: AbortSignal): Promise<boolean> => checkHealth(server.root, signal);
    const start: StartEngine = (events) =>
      serveEngine(host, events, (onExit) => {
        const requests = upstreamRequests({ ...server, host, ping, onStall: (reason) => this.#lose(reason, 'hung'), onTemplate }, traits);
        this.#onExit = (reason) => {
          requests.cancelProbe();
          onExit(reason);
        };
        return {
          ...requests,
          ...this.#crashGuard.guard(requests),
          open: ({ contextSize }) => Promise.resolve({ memoryBytes: 0, contextSize }),
          close: (how) => {
            if (how === 'at once') this.#lose('the server has stopped answering', 'hung');
            if (this.#state !== 'offered') return;
            this.#state = 'unloading';
            release();
          },
        };
      });
    const engine: StartEngine = (events) => ({ ...start(events), isJob: true });
    return engine;
  }
}

/** @throws Error if the server lacks the chosen model, or lists several and none is chosen */
function chooseModel(listed: readonly ListedModel[], order: ServerOrder): ListedModel | undefined {
  const named = listed.find(({ id }) => id === (order.serverModel ?? order.model));
  if (named !== undefined || listed.length === 0) return named;
  if (order.serverModel === undefined && listed.length === 1) return listed[0];
  const problem = order.serverModel === undefined ? 'lists several models' : `does not list the model ${order.serverModel}`;
  const ids = listed.map(({ id }) => id).join(', ');
  throw new Error(`the server ${problem}: give --model one of ${ids.slice(0, 1_000)}`);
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
