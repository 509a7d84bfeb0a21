import { cutEntries } from '#contract/data/cut-tree.ts';
import type { JobFiles } from '#contract/api/retry.ts';
import type { OuterInput } from '#contract/data/outer-inputs.ts';
import { type Bundle, fileSetsOf } from '#contract/jobs/process-fields.ts';
import { refOfParts } from '#runtime/files/file-set-parts.ts';
import type { Entry } from '#runtime/files/file-entry.ts';
import { foldersOf, rootOf, sortEntries } from '#runtime/files/file-set.ts';

import type { FileContents } from './file-contents.ts';

interface Tree {
  readonly earlier?: Bundle;
  readonly entries: Map<string, Entry>;
  readonly isInput: boolean;
  /** A client has generated it, as for a capture, so it has none of the user's files. */
  readonly isGenerated?: boolean;
  /** The folder of an input, to which new files below it are added. */
  readonly root?: string | undefined;
  readonly outer?: OuterInput | undefined;
  isChanged?: boolean;
  isListed?: boolean;
}

/** The working directory and the shared inputs of a repeated job. Each file stays in its bundle, and only changed parts are packed again. */
export class SharedFiles {
  /** The user's files in the earlier job. */
  readonly before: ReadonlyMap<string, Entry>;
  readonly #trees: Tree[];
  readonly #workdir: Tree;
  readonly #contents: FileContents;

  constructor(bundles: JobFiles['bundles'], outerInputs: readonly OuterInput[], contents: FileContents) {
    this.#contents = contents;
    const inputs = bundles.filter(({ readOnly }) => readOnly === true);
    this.#trees = bundles.map((bundle) => {
      const { entries, ...earlier } = bundle;
      const first = entries[0]?.path ?? '';
      const outer = outerInputs.find(([position]) => inputs[position] === bundle);
      return {
        earlier,
        entries: new Map(entries.map((entry) => [entry.path, entry])),
        isInput: earlier.readOnly === true,
        isGenerated: first.startsWith('.corpgrid-'),
        root: outer?.[1] ?? rootOf(bundle),
        outer,
      };
    });
    this.before = this.entries();
    this.#workdir = this.#trees.find(({ isInput, isGenerated }) => !isInput && !isGenerated) ?? { entries: new Map(), isInput: false };
    if (this.#workdir.earlier === undefined) this.#trees.unshift(this.#workdir);
  }

  entries(): Map<string, Entry> {
    return new Map(this.#trees.flatMap(({ entries, isGenerated }) => (isGenerated ? [] : [...entries])));
  }

  isInInput(path: string): boolean {
    return this.#trees.some((tree) => isBelowInput(tree, path));
  }

  /** Puts the entry into each bundle that has its path, and each input that has its folder. Returns whether there is one. */
  replace(entry: Entry): boolean {
    const holders = this.#trees.filter((tree) => tree.entries.has(entry.path) || isBelowInput(tree, entry.path));
    for (const tree of holders) this.add(entry, tree);
    return holders.length > 0;
  }

  add(entry: Entry, tree = this.#workdir): void {
    tree.entries.set(entry.path, entry);
    tree.isChanged = true;
  }

  remove(path: string, { keepsInputs = false } = {}): void {
    for (const tree of this.#trees) if (!(keepsInputs && tree.isInput) && tree.entries.delete(path)) tree.isChanged = true;
  }

  /** Lets `FileContents` find the earlier file with this path. */
  async locate(path: string): Promise<void> {
    for (const tree of this.#trees) if (tree.entries.has(path)) await this.#list(tree);
  }

  async pack(): Promise<{ bundles: Bundle[]; outerInputs: OuterInput[] }> {
    const trees = this.#trees.filter(({ entries }) => entries.size > 0);
    const bundles: Bundle[] = [];
    for (const tree of trees) bundles.push(tree.earlier && !tree.isChanged ? tree.earlier : await this.#packTree(tree));
    const inputs = trees.filter(({ isInput }) => isInput);
    return { bundles, outerInputs: inputs.flatMap(({ outer }, position) => (outer ? [[position, outer[1], outer[2]] as const] : [])) };
  }

  async #list(tree: Tree): Promise<void> {
    if (tree.earlier && !tree.isListed) await Promise.all(fileSetsOf(tree.earlier).map((set) => this.#contents.list(set)));
    tree.isListed = true;
  }

  async #packTree(tree: Tree): Promise<Bundle> {
    await this.#list(tree);
    const parts = [];
    for (const { folder, entries } of cutEntries(listingOf([...tree.entries.values()])))
      parts.push({ ...(await this.#contents.fileSet(entries)), ...(folder !== '' && { folder }) });
    const [first] = parts;
    const stored = first && parts.length === 1 ? { object: first } : { object: refOfParts(parts), parts };
    return { ...stored, ...(tree.isInput && { readOnly: true }) };
  }
}

function isBelowInput({ isInput, root }: Tree, path: string): boolean {
  return isInput && root !== undefined && path.startsWith(`${root}/`);
}

/** The entries as the CLI would list them: sorted, and with only the folders that are empty or have a mode. */
export function listingOf(entries: readonly Entry[]): Entry[] {
  const filled = foldersOf(entries.map(({ path }) => ({ path })));
  return sortEntries(entries.filter((entry) => entry.type !== 'folder' || entry.mode !== undefined || !filled.has(entry.path)));
}
