import type { Redis } from 'ioredis';

import { messageOf } from '#runtime/errors.ts';
import type { Log } from '#runtime/observe/log.ts';

import type { PresenceEntry, PresenceRenewal } from './presence.ts';
import { FORGOTTEN, type PresenceScripts, presenceScripts, SERVER_TIME } from './redis-scripts.ts';

export interface RedisSyncOptions {
  /** From `connectRedis`. The presence takes ownership and closes it. */
  readonly client: Redis;
  readonly log: Pick<Log, 'info' | 'warn' | 'error'>;
  /** Identifies this run of this coordinator. */
  readonly coordinator: string;
  readonly randomId: () => string;
  /** Returns all entries that should exist, each with a time to live as its grace period. Called when Redis may have lost entries. */
  readonly known: () => Promise<readonly PresenceRenewal[]>;
  /** The Lua expression for the time in ms. Default: the server's clock. */
  readonly time?: string;
}

interface Entry {
  /** Tells this entry from earlier and later ones with the same id. */
  token: string;
  ttlMs: number;
  /** By our own clock. */
  deadline: number;
}

/** The maximum number of entries per script call. Redis blocks other clients while a script runs. */
export const BATCH = 500;

/** A coordinator's copy of its own entries. */
export class OwnEntries {
  readonly live = new Map<string, Entry>();
  /** Entries that were removed while Redis was unavailable, and that it still has. */
  readonly ended = new Map<string, string>();

  drop(id: string, token: string): boolean {
    return this.live.get(id)?.token === token && this.live.delete(id);
  }

  /** Ends the entries whose deadline is at `time` or before, and returns them. */
  takeDue(time: number): PresenceEntry[] {
    const due: PresenceEntry[] = [];
    for (const [id, { token, deadline }] of this.live) if (deadline <= time) due.push({ id, token });
    for (const { id, token } of due) {
      this.live.delete(id);
      this.ended.set(id, token);
    }
    return due;
  }
}

type State = 'in step' | 'behind' | 'away';
type Script = Exclude<keyof PresenceScripts, 'adopt'>;

/**
 * Redis can lose its data by a restart, a flush or a failover. So each coordinator keeps a copy of its own entries, and Redis holds a
 * marker with a random value.
 *
 *   in step   connected, and the marker is the known one: Redis decides what is due
 *   away      disconnected or refused: the copy decides, with an extra grace period, because other coordinators may see renewals
 *   behind    reconnected, resumed after a stall, or the marker has changed: the copy is restored with its full time to live, so that
 *             nothing expires because of the outage. After a disconnect or data loss the entries from `known` are restored too, for
 *             sessions whose coordinator is gone. Then in step. Other coordinators' entries are not taken for one grace period
 */
export class RedisSync {
  readonly #options: RedisSyncOptions;
  readonly #own: OwnEntries;
  readonly #scripts: PresenceScripts;
  #state: State = 'behind';
  #marker = '';
  #mustRebuild = false;
  #reconnects = 0;
  /** Whether the current failure has already been logged. */
  #isLogged = false;
  #closed = false;

  constructor(options: RedisSyncOptions, own: OwnEntries) {
    const { client, log, time = SERVER_TIME } = options;
    this.#options = options;
    this.#own = own;
    this.#scripts = presenceScripts(client, time);
    client.on('close', () => {
      if (this.#state !== 'away' && !this.#closed) log.warn({}, 'Redis is unavailable; tracking presence in memory');
      this.#state = 'away';
    });
    client.on('ready', () => {
      this.#state = 'behind';
      // Redis may have restarted from an older snapshot, which has the marker but lacks later entries.
      this.#mustRebuild = true;
      this.#reconnects += 1;
    });
  }

  get state(): State {
    return this.#state;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Runs a script in the name of this coordinator. */
  run(script: Script, args: readonly (string | number)[]): Promise<unknown> {
    return this.#scripts[script](this.#marker, this.#options.coordinator, ...args);
  }

  /** Like `run`, but returns null if Redis is unavailable or fails. The local copy is authoritative until it recovers. */
  async send(script: Script, args: readonly (string | number)[]): Promise<unknown> {
    if (this.#state === 'away') return null;
    try {
      return await this.run(script, args);
    } catch (error) {
      this.failed(error);
      return null;
    }
  }

  failed(error: unknown): void {
    if (this.#closed) return;
    const { client, log } = this.#options;
    const message = messageOf(error);
    if (message.includes(FORGOTTEN)) {
      log.warn({}, 'Redis lost its data; rebuilding presence');
      this.#state = 'behind';
      this.#mustRebuild = true;
      return;
    }
    // Log only the message, because the driver's error contains the command's arguments.
    if (client.status === 'ready') {
      if (!this.#isLogged) log.error({ reason: message }, 'presence is out of sync with Redis; tracking it in memory');
      this.#isLogged = true;
      this.#state = 'behind';
    }
  }

  /** Synchronizes Redis with the local copy, and returns whether that succeeded. After a failure it is repeated from the start. */
  async catchUp(): Promise<boolean> {
    const { coordinator, randomId, known } = this.#options;
    const { live, ended } = this.#own;
    const before = this.#reconnects;
    const found = String(await this.#scripts.adopt(randomId()));
    if (found !== this.#marker) this.#mustRebuild = true;
    this.#marker = found;
    for (const [id, token] of ended) {
      await this.run('remove', [id, token]);
      ended.delete(id);
    }
    await this.restore(coordinator, [...live.keys()], (id) => live.get(id));
    if (this.#mustRebuild) {
      const all = new Map((await known()).map((entry) => [entry.id, entry]));
      for (const id of live.keys()) all.delete(id);
      // Restored without an owner, so that any coordinator can take them after their grace period.
      await this.restore('', [...all.keys()], (id) => all.get(id));
    }
    // If the connection was lost meanwhile, start over.
    if (this.#state !== 'behind' || this.#reconnects !== before) return false;
    this.#mustRebuild = false;
    this.#isLogged = false;
    this.#state = 'in step';
    return true;
  }

  async restore(owner: string, ids: readonly string[], find: (id: string) => Omit<PresenceRenewal, 'id'> | undefined): Promise<void> {
    for (let i = 0; i < ids.length; i += BATCH) {
      // Look up each batch just before sending it, so that entries that were removed or replaced meanwhile are not overwritten.
      const batch = ids.slice(i, i + BATCH).flatMap((id) => {
        const entry = find(id);
        return entry === undefined ? [] : [{ id, token: entry.token, ttlMs: entry.ttlMs }];
      });
      if (batch.length === 0) continue;
      const fields = batch.flatMap(({ id, token, ttlMs }) => [id, token, ttlMs]);
      const kept = (await this.#scripts.restore(this.#marker, owner, ...fields)) as number[];
      for (const [at, { id, token }] of batch.entries()) if (owner !== '' && kept[at] === 0) this.#own.drop(id, token);
    }
  }

  /** The process has stalled, so its entries in Redis need their full time to live again. */
  stalled(): void {
    if (this.#state === 'in step') this.#state = 'behind';
  }

  close(): void {
    this.#closed = true;
    this.#options.client.disconnect();
  }
}
