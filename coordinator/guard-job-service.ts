import type { JobService } from '#actors/job/jobs.protocol.ts';
import { withDiskHold } from '#actors/waits/explain-job.ts';
import type { Host } from '#runtime/actor/host.ts';
import { pause } from '#runtime/actor/pause.ts';
import type { GridError } from '#runtime/errors.ts';
import { partitionOf } from '#store/rules/partition.ts';

/** A coordinator listens before it has joined the cluster, because the others must reach it for that. Joining takes a few seconds at most. */
const OWNER_WAIT_MS = 10_000;
const POLL_MS = 20;
/** Appends and calls share a reading of the disk for this long. */
const DISK_READING_VALID_MS = 100;

export interface JobGuards {
  readonly host: Host;
  /** The epochs of the partitions whose owner is known. */
  readonly epochs: ReadonlyMap<number, number>;
  readonly diskFull: () => Promise<GridError | null>;
  /** The error to report while an output of the job does not fit a disk that is not full. */
  readonly lacksRoom?: (job: string) => Promise<GridError | null>;
}

/** Adds the coordinator's own condition to the job service: a new job waits for its partition's owner, and a full data disk is reported. */
export function guardJobService(service: JobService, { host, epochs, diskFull, lacksRoom }: JobGuards): JobService {
  let hadRoomAt = Number.NEGATIVE_INFINITY;

  async function admit(id: string, maxAgeMs = 0): Promise<void> {
    if (host.clock.now() - hadRoomAt >= maxAgeMs) {
      const full = await diskFull();
      if (full !== null) throw full;
      hadRoomAt = host.clock.now();
    }
    const deadline = host.clock.now() + OWNER_WAIT_MS;
    while (!epochs.has(partitionOf(id)) && host.clock.now() < deadline) await pause(host, POLL_MS);
  }

  return {
    ...service,
    async submit(...args) {
      await admit(args[0].id);
      return service.submit(...args);
    },
    async retry(...args) {
      await admit(args[1]);
      return service.retry(...args);
    },
    async environment(...args) {
      await admit(args[1]);
      return service.environment(...args);
    },
    async append(...args) {
      await admit(args[0], DISK_READING_VALID_MS);
      return service.append(...args);
    },
    async call(...args) {
      await admit(args[0], DISK_READING_VALID_MS);
      return service.call(...args);
    },
    async why(...args) {
      const [why, full] = await Promise.all([service.why(...args), diskFull()]);
      return withDiskHold(why, full ?? (await lacksRoom?.(args[0])) ?? null);
    },
  };
}
