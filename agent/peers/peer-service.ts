import { networkInterfaces } from 'node:os';

import { withoutJobData } from '#agent/attempt/without-job-data.ts';
import { throttled } from '#agent/bulk/paced.ts';
import type { BundleCache } from '#agent/bundle/bundle-cache.ts';
import { listedOf } from '#agent/bundle/fetch-listed.ts';
import { PeerDownloads } from '#agent/bundle/peer-downloads.ts';
import type { Transfer } from '#agent/bundle/transfer.ts';
import type { Holdings } from '#agent/erasure/holdings.ts';
import { listedModel } from '#agent/models/fetch-ranges.ts';
import type { DataScope } from '#contract/agent/erasure-link.ts';
import type { PeerCommand, PeerReport, SeedOrder } from '#contract/agent/peer-link.ts';
import { isMeteredOut, isWantedBack, type Vitals } from '#contract/agent/vitals.ts';
import { sizeText } from '#contract/data/size-text.ts';
import type { Cancellable, Host } from '#runtime/actor/host.ts';
import { messageOf } from '#runtime/errors.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';
import type { Log } from '#runtime/observe/log.ts';
import { oneAtATime } from '#runtime/one-at-a-time.ts';

import { mayDial, type PeerServer, readPeer, startPeerServer } from './peer-wire.ts';

/** After the link starts a new session, the machine stops serving unless the coordinator allows it again within this time. */
const CONFIRM_MS = 5_000;
const LISTEN_AGAIN_MS = 60_000;

/** Where the machine's owner lets it serve peers. */
export interface PeerPort {
  /** An IP address of the machine, or 0.0.0.0 for all. */
  readonly host: string;
  readonly port: number;
  /** The `IP:PORT` that peers connect to, if it is not the machine's own. */
  readonly advertised?: string | undefined;
}

export interface PeerServiceOptions {
  readonly port: PeerPort | undefined;
  readonly device: string;
  readonly gridKey: string;
  readonly key: KeyPair;
  readonly host: Pick<Host, 'scheduler' | 'clock'>;
  /** This transfer's pace applies to all traffic with peers. */
  readonly transfer: () => Omit<Transfer, 'signal'>;
  readonly bundles: Pick<BundleCache, 'seed' | 'maxBytes'>;
  readonly holdings: Pick<Holdings, 'seed'>;
  readonly log: Log;
}

/** This machine among its peers. It listens only while its owner and an admin allow it and nobody needs the machine. */
export class PeerService {
  readonly downloads: PeerDownloads;
  readonly #options: PeerServiceOptions;
  readonly #seeds = new Map<SeedOrder, AbortController>();
  /** The objects that were reported as too large for the cache. */
  readonly #tooLarge = new Set<string>();
  /** The server starts and stops one step at a time. */
  readonly #serially = oneAtATime();
  /** Null unless this session has peers. */
  #send: ((report: PeerReport) => void) | null = null;
  #isAllowed = false;
  #isIdle = false;
  #clockOffset = 0;
  #nextListenAt = -Infinity;
  #server: PeerServer | null = null;
  #confirmationTimer: Cancellable | undefined;

  constructor(options: PeerServiceOptions) {
    const { port, key, host, transfer, log } = options;
    const { scheduler } = host;
    this.#options = options;
    this.downloads = new PeerDownloads({
      scheduler,
      log,
      mayServe: port !== undefined,
      readPeer: (peer, start, end, signal) =>
        throttled(
          { ...transfer(), signal },
          'download',
          readPeer({ key, scheduler, gridUrl: transfer().gridUrl }, peer, { start, end, signal }),
        ),
    });
  }

  /** A new session has started. Responses go on meanwhile, so that the restart of a coordinator breaks no transfer. */
  restart(): void {
    this.downloads.connect((this.#send = null));
    this.#confirmationTimer?.cancel();
    if (this.#isAllowed) this.#confirmationTimer = this.#options.host.scheduler.after(CONFIRM_MS, () => void this.#setAllowed(false));
  }

  obey(command: PeerCommand, send: (report: PeerReport) => void): void {
    if (command.type === 'sources') return this.downloads.chosen(command.object, command.peers[0]);
    if (command.type === 'seed') return void this.#seed(command);
    this.#clockOffset = command.now - this.#options.host.clock.now();
    this.#send = command.serve ? send : null;
    this.#reportServing();
    this.downloads.connect(this.#send);
    void this.#setAllowed(command.serve);
  }

  /** Starts or stops serving as the machine's state requires. A user whose presence is unknown counts as present. */
  review(vitals: Vitals, isDraining: boolean): void {
    this.#isIdle = !isWantedBack(vitals) && !isMeteredOut(vitals) && vitals.owner !== 'unknown' && !isDraining;
    void this.#updateServer();
  }

  /** Ends the downloads for peers that an erasure concerns. */
  stopSeeds(concerns: (job: string, scope: DataScope) => boolean): void {
    for (const [{ use, terms }, abort] of this.#seeds) if ('job' in use && terms && concerns(use.job, terms.scope)) abort.abort();
  }

  close(): Promise<void> {
    return this.#setAllowed(false);
  }

  #setAllowed(isAllowed: boolean): Promise<void> {
    this.#confirmationTimer?.cancel();
    this.#isAllowed = isAllowed;
    return this.#updateServer();
  }

  /** Never rejects. */
  async #updateServer(): Promise<void> {
    const { port, host, log, ...identity } = this.#options;
    if (port === undefined) return;
    await this.#serially(async () => {
      const isWanted = this.#isAllowed && this.#isIdle;
      if (isWanted === (this.#server !== null) || (isWanted && host.clock.now() < this.#nextListenAt)) return;
      this.#server?.close();
      for (const abort of this.#seeds.values()) abort.abort();
      const now = (): number => host.clock.now() + this.#clockOffset;
      const starting = isWanted
        ? startPeerServer({ ...identity, ...port, scheduler: host.scheduler, now, objects: { read: this.#serve.bind(this) } })
        : undefined;
      this.#server =
        (await starting?.catch((error: unknown) => {
          this.#nextListenAt = host.clock.now() + LISTEN_AGAIN_MS;
          log.warn({ reason: messageOf(error) }, 'the agent cannot listen for peers; free the port, or give another with --peers');
        })) ?? null;
      this.downloads.isServing = this.#server !== null;
      if (this.#server !== null && this.#addresses().length === 0)
        log.warn({}, 'peers cannot reach this machine: it has no private address');
      else log.info({ addresses: this.#addresses() }, this.#server === null ? 'not serving peers' : 'serving peers');
      this.#reportServing();
    });
  }

  async *#serve(sha256: string, start: number, end: number, signal: AbortSignal): AsyncGenerator<Uint8Array> {
    const { pace } = this.#options.transfer();
    using _operation = pace?.bulk.begin(pace, 'upload');
    yield* throttled({ pace, signal }, 'upload', this.downloads.read(sha256, start, end, signal));
  }

  #addresses(): string[] {
    const { port: allowed, transfer } = this.#options;
    if (this.#server === null || allowed === undefined) return [];
    const { host, advertised } = allowed;
    const { port } = this.#server;
    const own = Object.values(networkInterfaces()).flatMap((all = []) =>
      all.filter(({ family }) => family === 'IPv4').map(({ address }) => address),
    );
    const hosts = host === '0.0.0.0' || host === '::' ? own : [host.includes(':') ? `[${host}]` : host];
    const addresses = advertised === undefined ? hosts.map((one) => `${one}:${port}`) : [advertised];
    return addresses.filter((address) => mayDial(address, transfer().gridUrl)).slice(0, 4);
  }

  #reportServing(): void {
    if (this.#options.port !== undefined) this.#send?.({ type: 'serving', addresses: this.#addresses() });
  }

  /** Fetches an object for the other machines of the site. Never rejects. */
  async #seed(order: SeedOrder): Promise<void> {
    const { object: sha256, size, get, list, use, terms } = order;
    const { bundles, holdings, log } = this.#options;
    if (size > bundles.maxBytes && !this.downloads.has(sha256) && !this.#tooLarge.has(sha256)) {
      this.#tooLarge.add(sha256);
      log.warn(
        { size: sizeText(size), limit: sizeText(bundles.maxBytes) },
        'an object is too large for this cache, so peers may download it from the store; raise --bundles-disk',
      );
    }
    const body = { sha256, size, get };
    const abort = new AbortController();
    const work = 'job' in use && terms ? { job: use.job, terms, chunkLists: [{ object: sha256, list, grant: use.grant }] } : undefined;
    const transfer = { ...this.#options.transfer(), signal: abort.signal, work, peers: this.downloads };
    const endUse = work && terms && holdings.seed(work.job, terms, body);
    this.#seeds.set(order, abort);
    try {
      const listed = 'model' in use ? await listedModel(use.model, { size, chunks: list }, transfer) : await listedOf(body, transfer);
      if (listed !== null && this.#server !== null) await bundles.seed(body, listed, transfer);
    } catch (error) {
      if (!abort.signal.aborted) log.warn({ error: withoutJobData(error) }, 'an object was not fetched for peers');
    } finally {
      this.#seeds.delete(order);
      endUse?.(() => Promise.resolve());
    }
    // The machine may have had the object for other work. Otherwise the coordinator must learn that it will not come.
    if (this.downloads.has(sha256)) this.downloads.offer({ sha256, size, use }, true);
    else this.#send?.({ type: 'holding', object: sha256, use, state: 'dropped', position: 0, forwards: false });
  }
}
