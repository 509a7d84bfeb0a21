import { tmpdir } from 'node:os';
import path from 'node:path';

import { withoutJobData } from '#agent/attempt/without-job-data.ts';
import { CACHE_FOLDERS, Caches } from '#agent/bundle/caches.ts';
import { reserveOf } from '#agent/bundle/disk-room.ts';
import { sharedObjects } from '#agent/bundle/object-cache.ts';
import type { LinkActivity, LinkRef } from '#agent/link/link.protocol.ts';
import { ModelUsage } from '#agent/models/model-usage.ts';
import { type Contribute, openContribution } from '#agent/state/contribution.ts';
import { poll } from '#agent/telemetry/watch-vitals.ts';
import { ceilingsOf, type MachineLimits } from '#contract/agent/machine-limits.ts';
import type { Vitals } from '#contract/agent/vitals.ts';
import { MIB } from '#contract/primitives.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import type { Log } from '#runtime/observe/log.ts';
import { diskOf } from '#runtime/os/disk-space.ts';

import { type AgentStatus, isWorking, stateOf } from './agent-status.ts';
import { CoreLimit } from './core-limit.ts';
import { DiskExcess } from './disk-excess.ts';
import { type EndConditions, watchEnding } from './ending.ts';
import { folderBytes } from './folder-bytes.ts';
import { inhibitorsOf } from './inhibitors.ts';
import { KeepAwake } from './keep-awake.ts';
import { readLimits, UNREADABLE_LIMITS } from './limits-file.ts';
import { LimitsWatch } from './limits-watch.ts';
import { openRequests, takeRequests } from './requests.ts';

const POLL_MS = 500;
const SHRINK_MS = 2_000;
/** The time between two measurements of running shards' files, as a multiple of the last one's duration. */
const WALK_INTERVAL_FACTOR = 20;
const SAVE_MS = 60_000;
/** `clean` waits this long for idle models to unload. */
const UNLOAD_MS = 15_000;
const ASK = { timeoutMs: 10_000 };

export interface LocalControlOptions {
  readonly host: Host;
  /** The agent's state folder. */
  readonly folder: string;
  /** The root of /run; tests pass a fake tree. */
  readonly systemRoot: string | undefined;
  /** The agent does not watch for the machine's user. */
  readonly whileInUse: boolean;
  readonly isUnattended: () => boolean;
  readonly log: Log;
}

/** What `corpgrid agent clean` did. */
export interface Cleaned {
  readonly freedBytes: number;
  /** In use by running work. */
  readonly keptBytes: number;
}

/** The agent's side of the commands of the machine's user: it applies their limits, answers their requests, and keeps the machine awake. */
export class LocalControl {
  readonly caches: Caches;
  readonly models = new ModelUsage();
  readonly contribute: Contribute;
  readonly #options: LocalControlOptions;
  readonly #contribution: Awaited<ReturnType<typeof openContribution>>;
  readonly #awake: KeepAwake;
  readonly #cores: CoreLimit;
  readonly #excess = new DiskExcess();
  readonly #pollStoppers: (() => void)[] = [];
  readonly #tasks = new Set<Promise<void>>();
  #checkEnd: ReturnType<typeof watchEnding> | undefined;
  #isBusy = false;
  #nextMeasurementAt = -Infinity;
  /** The disk limit that the last measurement has exceeded. */
  #exceededLimitBytes: number | null = null;

  static async open(options: LocalControlOptions): Promise<LocalControl> {
    await openRequests(options.folder).catch((error: unknown) => options.log.warn({ error }, 'the folder of requests cannot be made'));
    return new LocalControl(options, await openContribution(options.folder, options.host.clock.wall()));
  }

  private constructor(options: LocalControlOptions, contribution: Awaited<ReturnType<typeof openContribution>>) {
    const { host, folder, systemRoot, log } = options;
    this.#options = options;
    this.#contribution = contribution;
    this.contribute = contribution.add;
    this.caches = new Caches({ readDisk: () => diskOf(folder), now: () => host.clock.wall(), isBusy: () => this.#isBusy });
    this.#cores = new CoreLimit(process.pid, log);
    this.#awake = new KeepAwake({ inhibitors: inhibitorsOf(process.platform, systemRoot), clock: host.clock, log });
  }

  /** Whether this command must end, because running work exceeds the limit although nothing else is cached. */
  readonly isOverDiskLimit = (writtenBytes: number): boolean =>
    this.#excess.mustEnd(writtenBytes, this.#exceededLimitBytes === this.caches.limitBytes, this.#options.host.clock.now());

  /** @param sensed the vitals without limits */
  async readLimits(sensed: Vitals, admin?: MachineLimits): Promise<LimitsWatch> {
    const { host, folder } = this.#options;
    return new LimitsWatch(() => host.clock.wall(), sensed, await readLimits(folder), admin);
  }

  start(link: LinkRef, limits: LimitsWatch, ending?: EndConditions): void {
    const { host, folder } = this.#options;
    this.#checkEnd = ending && watchEnding(ending, host.clock);
    this.caches.add('modules', sharedObjects(path.join(folder, CACHE_FOLDERS.modules)));
    this.caches.limitBytes = ceilingsOf(limits.sets).diskMiB * MIB;
    const every = (ms: number, work: () => Promise<void>): void =>
      void this.#pollStoppers.push(
        poll(
          host,
          ms,
          () => this.#run(work),
          () => undefined,
        ),
      );
    every(POLL_MS, () => this.#tick(link, limits));
    every(SHRINK_MS, async () => void (await this.#shrink()));
    every(SAVE_MS, async () => {
      // Node reads the system's time zone again when this variable is deleted, so the hours follow a laptop that travels.
      if (process.env['TZ'] === undefined) delete process.env['TZ'];
      await this.#contribution.save();
    });
  }

  /** Call it before the link stops, and `save` afterwards. */
  async stop(): Promise<void> {
    for (const end of this.#pollStoppers.splice(0)) end();
    await Promise.all(this.#tasks);
    this.#awake.stop();
  }

  save(): Promise<void> {
    return this.#contribution.save();
  }

  /** Never rejects. */
  #run(work: () => Promise<void>): Promise<void> {
    const task = work()
      .catch((error: unknown) =>
        this.#options.log.warn({ error: withoutJobData(error) }, 'a local request or a check of the limits failed'),
      )
      .finally(() => this.#tasks.delete(task));
    this.#tasks.add(task);
    return task;
  }

  async #tick(link: LinkRef, limits: LimitsWatch): Promise<void> {
    const { folder } = this.#options;
    // The requests are taken first, so that a reply reflects the limits that were set before its request.
    const requests = await takeRequests(folder);
    limits.setOwn(await readLimits(folder));
    const { cores, diskMiB } = ceilingsOf(limits.sets);
    this.#cores.apply(cores);
    const limitBytes = diskMiB * MIB;
    const isLowered = limitBytes < this.caches.limitBytes;
    this.caches.limitBytes = limitBytes;
    const shrunk = isLowered ? this.#run(async () => void ((await this.#shrink()) || link.diskExceeded())) : undefined;
    for (const request of requests) {
      void this.#run(async () => {
        await shrunk;
        const work = request.verb === 'clean' ? this.#clean(link) : this.#status(link, limits);
        await request.reply(await work.catch((error: Error) => ({ error: error.message })));
      });
    }
    const activity = await this.#readActivity(link);
    const hasWork = isWorking(activity, this.models.loaded()) || (activity.isConnected && activity.hasVotes);
    void this.#awake.update(hasWork, activity.vitals);
    const { shards, modelRequests } = this.#contribution.total;
    this.#checkEnd?.(hasWork || this.#isBusy, shards + modelRequests);
  }

  /** Evicts cache entries in favour of running shards. Returns false if that is not enough for the disk limit. */
  async #shrink(): Promise<boolean> {
    const { caches } = this;
    const { clock } = this.#options.host;
    const since = clock.now();
    if (caches.limitBytes === Infinity) caches.workBytes = 0;
    else if (since >= this.#nextMeasurementAt) {
      caches.workBytes = await this.#workBytes();
      this.#nextMeasurementAt = since + (clock.now() - since) * WALK_INTERVAL_FACTOR;
    }
    const fits = await caches.shrink();
    this.#exceededLimitBytes = fits ? null : caches.limitBytes;
    await this.#measureSpareDisk();
    return fits;
  }

  /** Saved conversations evict nothing. Their budget follows what everything else leaves of the disk limit and of their disk. */
  async #measureSpareDisk(): Promise<void> {
    const { caches, models } = this;
    if (models.loaded().every(({ savedDiskBytes }) => savedDiskBytes === undefined)) return;
    const ofLimit = caches.limitBytes - (await caches.bytes()) - caches.workBytes - caches.engineBytes;
    const disk = await diskOf(tmpdir()).catch(() => null);
    models.spareDiskBytes = disk === null ? 0 : Math.min(ofLimit, disk.free + models.savedDiskBytes - reserveOf(disk));
  }

  #workBytes(): Promise<number> {
    return folderBytes(path.join(this.#options.folder, 'work'));
  }

  async #readActivity(link: LinkRef): Promise<LinkActivity> {
    const activity = await link.activity(undefined, ASK);
    this.#isBusy = activity.shards.length > 0;
    return activity;
  }

  async #clean(link: LinkRef): Promise<Cleaned> {
    const { host } = this.#options;
    const before = await this.caches.bytes();
    // The idle models are noted first, because a model that is unloading counts as busy.
    const idle = new Set(this.models.loaded().flatMap(({ model, busy }) => (busy ? [] : [model])));
    link.unloadIdleModels();
    const deadline = host.clock.now() + UNLOAD_MS;
    while (this.models.loaded().some(({ model }) => idle.has(model)) && host.clock.now() < deadline) await pause(host, 100);
    await this.caches.empty();
    const keptBytes = await this.caches.bytes();
    return { freedBytes: Math.max(0, before - keptBytes), keptBytes };
  }

  async #status(link: LinkRef, limits: LimitsWatch): Promise<AgentStatus> {
    const caches = await this.caches.usage();
    caches.models += this.models.savedDiskBytes;
    const workBytes = await this.#workBytes();
    const activity = await this.#readActivity(link);
    const models = this.models.loaded();
    const { limitBytes } = this.caches;
    return {
      ...stateOf(activity, models, this.#options.isUnattended()),
      ...(limits.isUnreadable && { reason: UNREADABLE_LIMITS }),
      connected: activity.isConnected,
      running: [
        ...activity.shards.map((shard) => ({ kind: 'shard', ...shard }) as const),
        ...models.filter(({ busy }) => busy).map((model) => ({ kind: 'model', ...model }) as const),
      ],
      models,
      transfers: activity.transfers,
      disk: {
        usedBytes: Object.values(caches).reduce((sum, bytes) => sum + bytes, workBytes),
        caches,
        workBytes,
        limitBytes: limitBytes === Infinity ? null : limitBytes,
        freeBytes: activity.vitals.diskFreeBytes,
      },
      limits: activity.vitals.limits ?? [],
      whileInUse: this.#options.whileInUse,
      keepsAwake: this.#awake.isHeld,
      contributed: this.#contribution.total,
    };
  }
}
