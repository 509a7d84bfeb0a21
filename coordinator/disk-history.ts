import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';

import { z } from 'zod';

import type { Maintenance } from '#contract/api/upkeep/maintenance.ts';
import type { Host } from '#runtime/actor/host.ts';
import { type Disk, hasFewInodes, inodeReserve, isShort, measureDisk, objectReserve } from '#runtime/os/disk-space.ts';
import { exhaustedAt, TREND_WINDOW_MS } from '#runtime/os/disk-trend.ts';
import { rename } from '#runtime/os/rename.ts';

const SAMPLE_MS = 3_600_000;

const Samples = z.array(z.object({ at: z.number(), bytes: z.number(), inodes: z.number() }));
type Samples = z.infer<typeof Samples>;

export interface DiskHistory {
  /** The present state of the disk, and its trend. */
  read(): Promise<Maintenance['disk']>;
  stop(): Promise<void>;
}

/** Samples what is free on the data folder's disk every hour. The samples are in a file there, because each coordinator has its own disk. */
export async function openDiskHistory(dataFolder: string, host: Host, measure = measureDisk): Promise<DiskHistory> {
  const file = path.join(dataFolder, 'disk-history.json');
  // Without a readable file, the trend starts again.
  let samples = await readFile(file, 'utf8')
    .then((text) => Samples.parse(JSON.parse(text)))
    .catch((): Samples => []);
  let timer = host.scheduler.after(SAMPLE_MS, sampleAgain);
  let saving = save();
  await saving;

  /** The samples of the last week, and the present. Later ones were taken before the clock was set back. */
  function samplesUntilNow(disk: Disk): Samples {
    const now = host.clock.wall();
    const recent = samples.filter(({ at }) => at < now && now - at <= TREND_WINDOW_MS);
    return [...recent, { at: now, bytes: disk.free, inodes: disk.inodes?.free ?? 0 }];
  }

  function sampleAgain(): void {
    timer = host.scheduler.after(SAMPLE_MS, sampleAgain);
    saving = saving.then(save);
  }

  async function save(): Promise<void> {
    // Frequent restarts would otherwise fill the file.
    if (samples.some(({ at }) => Math.abs(host.clock.wall() - at) < SAMPLE_MS / 2)) return;
    try {
      samples = samplesUntilNow(await measure(dataFolder));
      await writeFile(`${file}.new`, JSON.stringify(samples), { mode: 0o600 });
      await rename(`${file}.new`, file);
    } catch {
      // A full disk is reported elsewhere, and the samples stay in memory.
    }
  }

  return {
    async read() {
      await saving;
      const disk = await measure(dataFolder);
      const all = samplesUntilNow(disk);
      const fullAt = (resource: 'bytes' | 'inodes', reserve: number): number | null => {
        const readings = all.map((sample) => ({ at: sample.at, free: sample[resource] }));
        return exhaustedAt(readings, reserve);
      };
      const { free, total, inodes } = disk;
      return {
        freeBytes: free,
        totalBytes: total,
        isShort: isShort(disk),
        fullAt: fullAt('bytes', objectReserve(total)),
        ...(inodes && { inodes: { ...inodes, isShort: hasFewInodes(disk), fullAt: fullAt('inodes', inodeReserve(inodes.total)) } }),
      };
    },
    stop() {
      timer.cancel();
      return saving;
    },
  };
}
