import { lstatSync, realpathSync, type Stats } from 'node:fs';
import { posix as path } from 'node:path';

import type { OwnLinks } from '#agent/drivers/driver.ts';
import type { CapturedLayers } from '#agent/drivers/process/captured-layers.ts';
import { sharedLinksOf } from '#agent/drivers/process/outside/shared-links.ts';
import { ifPossible } from '#runtime/errors.ts';
import { parentsOf } from '#runtime/files/relative-path.ts';

import { InputFolder, type InputLeaf } from './input-tree.ts';

/** The folders of a sandbox on the agent's disk, and the path at which its command sees the first. */
interface Folders {
  readonly workdir: string;
  readonly outside: string;
  readonly seenAs: string;
}

export interface LinkEnd {
  /** From the working directory on the agent's disk. It starts with `../` if the command saw it outside. */
  readonly real: string;
  readonly stats: Stats;
  /** What the command was given there, if it is outside. */
  readonly outerInput: InputFolder | InputLeaf | undefined;
}

/** Tells the search for outputs which links lead to a shard's own files, or to a folder of its user outside the working directory. Paths are as in `LinkEnd.real`. */
export class LinkEnds {
  /** The job's links that lead out, by their paths in the working directory. */
  readonly shared: ReadonlySet<string>;
  readonly #links: Omit<OwnLinks, 'layer'>;
  readonly #folders: Folders;
  readonly #toRoot: string;
  readonly #outerEnds: ReadonlySet<string>;
  readonly #own: InputFolder;
  readonly #all: InputFolder;

  constructor(own: OwnLinks | undefined, captured: CapturedLayers, folders: Folders) {
    const { ends, realOf } = sharedLinksOf(captured);
    const layers = own === undefined ? [] : [own.layer];
    const links = {
      outerTargets: new Map([...ends, ...(own?.outerTargets ?? [])]),
      realOf: (location: string) => realOf(own === undefined ? location : (own.realOf(location) ?? '/')),
    };
    this.shared = new Set(Array.from(ends.keys(), (link) => path.relative(folders.seenAs, link)));
    this.#links = links;
    this.#folders = folders;
    this.#toRoot = path.relative(folders.workdir, folders.outside);
    this.#outerEnds = new Set(links.outerTargets.values());
    this.#own = InputFolder.rootOf(layers);
    this.#all = InputFolder.rootOf([...captured.layers, ...layers]);
  }

  isOwn(link: string): boolean {
    return this.leadsOut(link) || this.#own.entryAt(this.#inSandbox(link).slice(1))?.type === 'link';
  }

  /** Whether what a command writes behind this link is an output, although it is outside the working directory. */
  leadsOut(link: string): boolean {
    return this.#links.outerTargets.has(this.#inSandbox(link));
  }

  /** Undefined unless a link with this target ends in the working directory, or behind a link that `leadsOut`. */
  endOf(link: string, target: string): LinkEnd | undefined {
    const { workdir, seenAs } = this.#folders;
    const end = this.#links.realOf(path.isAbsolute(target) ? target : `${path.dirname(this.#inSandbox(link))}/${target}`) ?? '/';
    const isInside = end.startsWith(`${seenAs}/`);
    if (!isInside && !parentsOf(`${end}/`).some((step) => this.#outerEnds.has(step))) return undefined;
    const real = isInside ? path.relative(seenAs, end) : this.#toRoot + end;
    const location = path.join(workdir, real);
    // The command may have removed it, or put a link on the way to it.
    if (ifPossible(() => realpathSync(location)) !== location) return undefined;
    return { real, stats: lstatSync(location), outerInput: isInside ? undefined : this.#all.entryAt(end.slice(1)) };
  }

  #inSandbox(real: string): string {
    return real.startsWith('../') ? real.slice(this.#toRoot.length) : `${this.#folders.seenAs}/${real}`;
  }
}
