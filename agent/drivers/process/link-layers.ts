import { chmodSync, lchownSync, lutimesSync, mkdirSync, symlinkSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import path from 'node:path';

import { secondsOf } from '#agent/sandbox/process-tree.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';
import { shareEventLoop } from '#runtime/files/small-files.ts';

import type { CapturedRoot } from './captured-layers.ts';

interface LinkLayer {
  readonly folder: Promise<string>;
  users: number;
}

/** A bundle has no absolute links. The shards of a captured job get them from one more overlay layer, which they share. */
export class LinkLayers {
  readonly #layers = new Map<CapturedRoot['plan'], LinkLayer>();
  readonly #parent: string;
  readonly #owner: number | undefined;

  constructor(parent: string, owner: number | undefined) {
    this.#parent = parent;
    this.#owner = owner;
  }

  /** The layer stays after its release, until that of another job is created. */
  async acquire(root: CapturedRoot): Promise<{ readonly folder: string; release(): void }> {
    const known = this.#layers.get(root.plan);
    const layer = known ?? { folder: this.#create(root), users: 0 };
    this.#layers.set(root.plan, layer);
    layer.users += 1;
    try {
      const [folder] = await Promise.all([layer.folder, known ?? this.removeUnused()]);
      return { folder, release: () => void (layer.users -= 1) };
    } catch (error) {
      this.#layers.delete(root.plan);
      throw error;
    }
  }

  async removeUnused(): Promise<void> {
    for (const [plan, { folder, users }] of this.#layers) {
      if (users > 0) continue;
      this.#layers.delete(plan);
      // The agent empties the parent folder at its next start.
      await rm(await folder, { recursive: true }).catch(() => undefined);
    }
  }

  async #create({ plan, restoredLinks }: CapturedRoot): Promise<string> {
    const folder = await mkdtemp(path.join(this.#parent, 'links-'));
    chmodSync(folder, 0o755);
    // A plan has no entry below a link.
    const entries = [...new Set(restoredLinks.flatMap((name) => parentsOf(`${name}/`)))].flatMap((name) => plan.entries.get(name) ?? []);
    for (const entry of entries) {
      await shareEventLoop();
      const location = `${folder}/${entry.path}`;
      if (entry.kind === 'link') symlinkSync(entry.target, location);
      else {
        mkdirSync(location);
        chmodSync(location, entry.mode);
      }
    }
    for (const { path: name, time } of entries) {
      await shareEventLoop();
      if (this.#owner !== undefined) lchownSync(`${folder}/${name}`, this.#owner, this.#owner);
      lutimesSync(`${folder}/${name}`, secondsOf(time), secondsOf(time));
    }
    return folder;
  }
}
