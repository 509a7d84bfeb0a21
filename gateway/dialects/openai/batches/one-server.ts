import type { ModelServer } from '#actors/model-pool/model-pool.protocol.ts';
import { HASHED_ORIGIN } from '#contract/agent/upstream-report.ts';
import type { Host } from '#runtime/actor/host.ts';

import type { RunningBatch } from './running-batch.ts';

/** Long enough for an agent to reconnect. */
const MAX_PATIENCE_MS = 60_000;

/** Where one try of a line may run. Without `devices`, anywhere. */
export interface ServerChoice {
  readonly origin: string;
  readonly devices: readonly string[] | undefined;
}

/**
 * Keeps a batch with `one_server` in its metadata on servers of one origin, because those of another may have other weights.
 *
 *   the origin in the metadata, or the best ──it fails for as long as the batch has run, at most a minute──▶ the next origin
 *
 * The batch's `server` names the origin of its newest answer. A client repeats the lines that another one has answered.
 */
export class OneServer {
  readonly #running: RunningBatch;
  readonly #clock: Host['clock'];
  #origin: string | undefined;
  #failingSince: number | undefined;

  constructor(running: RunningBatch, clock: Host['clock']) {
    this.#running = running;
    this.#clock = clock;
    this.#origin = running.batch.server?.origin ?? running.batch.metadata?.['one_server'];
  }

  /** Undefined if the batch may use any server, or a model server has yet to start. @param servers the best first */
  choose(servers: readonly ModelServer[]): ServerChoice | undefined {
    if (this.#origin === undefined || servers.length === 0) return undefined;
    const origins = [...new Set(servers.map(({ origin }) => origin))];
    const at = origins.indexOf(this.#origin);
    if (at < 0) this.failed(this.#origin);
    if (this.#isGivenUp) {
      this.#origin = origins[(at + 1) % origins.length] ?? this.#origin;
      this.#failingSince = undefined;
    }
    const devices = servers.flatMap(({ origin, device }) => (origin === this.#origin ? device : []));
    // Without a list, the pool may start further replicas.
    return { origin: this.#origin, devices: this.#origin === HASHED_ORIGIN && devices.length === servers.length ? undefined : devices };
  }

  failed(origin: string | undefined): void {
    if (origin === this.#origin) this.#failingSince ??= this.#clock.wall();
  }

  answered(origin: string, servers: readonly ModelServer[]): void {
    const { batch } = this.#running;
    if (this.#origin === undefined) return;
    if (batch.server === undefined) this.#origin = origin;
    if (origin === this.#origin) this.#failingSince = undefined;
    this.#running.batch = { ...batch, server: { origin, unused: servers.filter((other) => other.origin !== origin).length } };
  }

  get #isGivenUp(): boolean {
    const { server, in_progress_at: startedAt } = this.#running.batch;
    if (this.#failingSince === undefined) return false;
    const investedMs = server !== undefined && server.origin === this.#origin ? this.#failingSince - 1_000 * (startedAt ?? 0) : 0;
    return this.#clock.wall() - this.#failingSince >= Math.min(investedMs, MAX_PATIENCE_MS);
  }
}
