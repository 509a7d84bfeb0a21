import { realpathSync } from 'node:fs';
import { posix as path } from 'node:path';

import type { Layer, OwnLinks } from '#agent/drivers/driver.ts';
import { ifPossible } from '#runtime/errors.ts';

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
  readonly input: InputFolder | InputLeaf;
}

/** Tells the search for outputs which links lead to a shard's own files. Paths are as in `LinkEnd.real`. */
export class LinkEnds {
  readonly #links: OwnLinks;
  readonly #folders: Folders;
  readonly #toRoot: string;
  readonly #own: InputFolder;
  readonly #all: InputFolder;

  /** @param root what the sandbox had outside the working directory besides these files */
  constructor(links: OwnLinks, root: readonly Layer[], folders: Folders) {
    this.#links = links;
    this.#folders = folders;
    this.#toRoot = path.relative(folders.workdir, folders.outside);
    this.#own = InputFolder.rootOf([links.layer]);
    this.#all = InputFolder.rootOf([...root, links.layer]);
  }

  /** Whether this is one of the links through which the shard's own files are outside the working directory. */
  leadsOut(link: string): boolean {
    return this.#links.outerTargets.has(this.#inSandbox(link));
  }

  /** The shard's own file or folder to which a link with this target leads. */
  endOf(link: string, target: string): LinkEnd | undefined {
    const { workdir, seenAs } = this.#folders;
    const end = this.#links.realOf(path.isAbsolute(target) ? target : `${path.dirname(this.#inSandbox(link))}/${target}`) ?? '/';
    const { dir, base } = path.parse(end.slice(1));
    const input = this.#own.at(dir)?.get(base) && this.#all.at(dir)?.get(base);
    const real = end.startsWith(`${seenAs}/`) ? path.relative(seenAs, end) : this.#toRoot + end;
    const location = path.join(workdir, real);
    // The command may have removed it, or put a link on the way to it.
    return input && ifPossible(() => realpathSync(location)) === location ? { real, input } : undefined;
  }

  #inSandbox(real: string): string {
    return real.startsWith('../') ? real.slice(this.#toRoot.length) : `${this.#folders.seenAs}/${real}`;
  }
}
