import type { Entry, FileEntry } from '../files/file-entry.ts';
import { pathProblem } from '../files/relative-path.ts';
import { checkDecoded, entryError, EnvironmentError, MAX_ENTRIES } from './manifest.ts';

/**
 * The file system that the layers of an image add up to (https://github.com/opencontainers/image-spec/blob/main/layer.md). It exists only
 * in memory, and links resolve as they will inside the sandbox: `/` and `..` end at its root.
 */

const WHITEOUT = '.wh.';
const OPAQUE_WHITEOUT = '.wh..wh..opq';
/** The same limit as in Linux's path resolution. */
const MAX_LINK_HOPS = 40;
/** The limit for the entries of all layers together, including those that later layers replace or remove. */
const MAX_LAYER_ENTRIES = 4 * MAX_ENTRIES;

/** `special`: a device or a FIFO. It replaces what lower layers have at its path, and is left out. */
export type Leaf = Omit<FileEntry, 'path'> | { readonly type: 'link'; readonly target: string } | { readonly type: 'special' };

/** What a layer can put at a path. A hard link is a copy of what `target` is at that moment. */
export type Addition = Leaf | { readonly type: 'folder' } | { readonly type: 'hard-link'; readonly target: string };

interface Folder {
  readonly type: 'folder';
  readonly children: Map<string, Node>;
  /** The last layer that wrote to this folder or below it. */
  layer: number;
  /** The last layer that removed all that lower layers had in it. */
  clearedBy?: number;
}

type Node = Folder | (Leaf & { readonly layer: number });

/** The parts of an entry's name. A leading slash means the root of the image. */
function namesOf(path: string): string[] {
  const names = path.split('/').filter((name) => name !== '' && name !== '.');
  const problem = names.length === 0 ? null : pathProblem(names.join('/'));
  if (problem !== null) throw entryError(path, problem);
  return names;
}

export class LayeredTree {
  readonly #root: Folder = { type: 'folder', children: new Map(), layer: 0 };
  #layer = 0;
  #added = 0;

  startLayer(): void {
    this.#layer += 1;
  }

  /** Applies one entry of the current layer. @throws EnvironmentError */
  add(path: string, addition: Addition): void {
    checkDecoded(path, 'target' in addition ? addition.target : '');
    const parents = namesOf(path);
    const name = parents.pop();
    this.#countEntry();
    if (name === undefined) {
      if (addition.type !== 'folder') throw entryError(path, 'the root must be a folder');
    } else if (name.startsWith(WHITEOUT)) {
      const folder = this.#resolve(path, parents, 'find');
      if (folder === null) return;
      if (name === OPAQUE_WHITEOUT) this.#clear(folder);
      else this.#hide(folder, name.slice(WHITEOUT.length));
    } else {
      const folder = this.#resolve(path, parents, 'create');
      if (folder === null) throw entryError(path, 'it is below a file');
      folder.children.set(name, this.#nodeOf(path, addition, folder.children.get(name)));
    }
  }

  /** In no particular order. @throws EnvironmentError */
  entries(): Entry[] {
    const entries: Entry[] = [];
    const folders: [string, Folder][] = [['', this.#root]];
    for (const [prefix, { children }] of folders) {
      for (const [name, { layer: _layer, ...node }] of children) {
        const path = `${prefix}${name}`;
        // Through links, entries with short names can build a tree of any depth.
        const problem = pathProblem(path);
        if (problem !== null) throw entryError(path, problem);
        if (node.type === 'folder') folders.push([`${path}/`, { ...node, layer: 0 }]);
        if (node.type !== 'special') entries.push(node.type === 'folder' ? { type: 'folder', path } : { ...node, path });
      }
    }
    return entries;
  }

  #countEntry(): void {
    if ((this.#added += 1) > MAX_LAYER_ENTRIES) throw new EnvironmentError(`the layers have more than ${MAX_LAYER_ENTRIES} entries`);
  }

  #nodeOf(path: string, addition: Addition, existing: Node | undefined): Node {
    const layer = this.#layer;
    if (addition.type === 'folder') {
      return existing?.type === 'folder' ? { ...existing, layer } : { type: 'folder', children: new Map(), layer };
    }
    if (addition.type !== 'hard-link') return { ...addition, layer };
    const names = namesOf(addition.target);
    const original = this.#resolve(path, names.slice(0, -1), 'find')?.children.get(names.at(-1) ?? '');
    if (original === undefined || original.type === 'folder') throw entryError(path, 'it is a hard link to no file of the image');
    return { ...original, layer };
  }

  /** The folder that `names` lead to. Null if they lead through a file, or if one is missing and is not to be created. */
  #resolve(path: string, names: readonly string[], mode: 'find' | 'create'): Folder | null {
    const remaining = names.toReversed();
    const above: Folder[] = [];
    let folder = this.#root;
    let hops = 0;
    for (let name = remaining.pop(); name !== undefined; name = remaining.pop()) {
      if (name === '..') folder = above.pop() ?? this.#root;
      if (name === '..' || name === '.' || name === '') continue;
      if (mode === 'create' && !folder.children.has(name)) {
        this.#countEntry();
        folder.children.set(name, { type: 'folder', children: new Map(), layer: this.#layer });
      }
      const next = folder.children.get(name);
      if (next?.type === 'folder') {
        above.push(folder);
        folder = next;
      } else if (next?.type === 'link') {
        if ((hops += 1) > MAX_LINK_HOPS) throw entryError(path, 'it is below a loop of symbolic links');
        if (next.target.startsWith('/')) {
          folder = this.#root;
          above.length = 0;
        }
        remaining.push(...next.target.split('/').reverse());
      } else return null;
    }
    if (mode === 'create') for (const each of [...above, folder]) each.layer = this.#layer;
    return folder;
  }

  /** A whiteout hides only what lower layers brought, wherever it stands in its own layer. */
  #hide(folder: Folder, name: string): void {
    if (this.#removeIfLower(folder, name)) return;
    const node = folder.children.get(name);
    if (node?.type === 'folder') this.#clear(node);
  }

  #clear(top: Folder): void {
    const folders = [top];
    for (const folder of folders) {
      // Otherwise repeated whiteouts would take quadratic time.
      if (folder.clearedBy === this.#layer) continue;
      folder.clearedBy = this.#layer;
      for (const [name, node] of folder.children) if (!this.#removeIfLower(folder, name) && node.type === 'folder') folders.push(node);
    }
  }

  #removeIfLower({ children }: Folder, name: string): boolean {
    return (children.get(name)?.layer ?? this.#layer) < this.#layer && children.delete(name);
  }
}
