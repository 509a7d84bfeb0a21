import { MIB } from '#contract/primitives.ts';

import { GridProblem } from '../../../live/problem.ts';
import type { DroppedFile } from '../../../platform/mounted-files.ts';

const MAX_DROPPED_FILES = 100_000;

function checkCount(count: number): void {
  if (count <= MAX_DROPPED_FILES) return;
  const message = `The web UI takes at most ${MAX_DROPPED_FILES.toLocaleString('en')} files.`;
  throw new GridProblem({ code: 'TOO_LARGE', message, fix: 'Add a smaller folder, or use `corpgrid run`.' });
}

/** The dropped file or folder that a file comes from. It can be read again. */
const entries = new WeakMap<File, FileSystemEntry>();
/** A browser cannot list a picked folder again, so its files count only until `expirePickedFolders`. */
const pickedInFolder = new WeakMap<File, number>();
let period = 0;

/** Call it when the user may change a folder: on leaving the window, and after a submission. */
export function expirePickedFolders(): void {
  period += 1;
}

/** The files of a file input. Those of a picked folder keep their path, starting with the folder's name. */
export function pickedFiles(list: FileList | null): DroppedFile[] {
  for (const file of list ?? []) if (file.webkitRelativePath) pickedInFolder.set(file, period);
  return Array.from(list ?? [], (file) => ({ path: file.webkitRelativePath || file.name, file }));
}

/** The files of a drop, with the contents of folders. Call it during the event: the browser empties `transfer` afterwards. */
export async function droppedFiles(transfer: DataTransfer): Promise<DroppedFile[]> {
  const tops = Array.from(transfer.items, (item) => item.webkitGetAsEntry()).filter((entry) => entry !== null);
  return tops.length === 0 ? pickedFiles(transfer.files) : (await Promise.all(tops.map((top) => filesOf(top, top.name)))).flat();
}

async function filesOf(top: FileSystemEntry, name: string): Promise<DroppedFile[]> {
  const files: DroppedFile[] = [];
  async function visit(entry: FileSystemEntry): Promise<void> {
    if (entry.isFile) {
      const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject));
      entries.set(file, top);
      return checkCount(files.push({ path: name + entry.fullPath.slice(top.fullPath.length), file }));
    }
    const reader = (entry as FileSystemDirectoryEntry).createReader();
    // Each call returns only some of the entries.
    const read = (): Promise<FileSystemEntry[]> => new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    for (let batch = await read(); batch.length > 0; batch = await read()) await Promise.all(batch.map(visit));
  }
  await visit(top);
  return files;
}

/** The files as they are on disk now; the same array if nothing has changed. @throws GridProblem if one must be added again */
export async function currentFiles(files: readonly DroppedFile[]): Promise<readonly DroppedFile[]> {
  const items = await Promise.all(Array.from(Map.groupBy(files, topNameOf), ([name, item]) => currentItem(name, item)));
  const current = items.flat();
  const versionOf = ({ path, file }: DroppedFile): string => `${file.size} ${file.lastModified} ${path}`;
  const before = new Set(files.map(versionOf));
  checkCount(current.length);
  return current.length === files.length && current.every((file) => before.has(versionOf(file))) ? files : current;
}

async function currentItem(name: string, item: Item): Promise<Item> {
  const first = item[0]?.file;
  if (first !== undefined && (pickedInFolder.get(first) ?? period) !== period) {
    const message = `The browser cannot tell whether the folder ${name} has changed since you added it.`;
    throw new GridProblem({ code: 'CONFLICT', message, fix: 'Add it again. A folder that you drop here is read again by itself.' });
  }
  try {
    const entry = first && entries.get(first);
    if (entry !== undefined) return await filesOf(entry, name);
    // A browser refuses to read a picked file that has changed.
    await Promise.all(item.map(({ file }) => (file.size === 0 ? file : file.slice(0, 1)).arrayBuffer()));
    return item;
  } catch (error) {
    if (error instanceof GridProblem) throw error;
    throw new GridProblem({ code: 'CONFLICT', message: `“${name}” was changed or removed after you added it.`, fix: 'Add it again.' });
  }
}

export function topNameOf({ path }: DroppedFile): string {
  return path.split('/', 1)[0] ?? '';
}

/** A file, or the files of a folder, with one name at the top level. */
export type Item = readonly DroppedFile[];

/** A file or folder that is added again replaces the earlier one, and so does the second of two added files with one path. */
export function withAdded(files: readonly DroppedFile[], added: readonly DroppedFile[]): { all: DroppedFile[]; replaced: Item[] } {
  const names = new Set(added.map(topNameOf));
  const byPath = new Map(added.map((file) => [file.path, file]));
  const all = [...files.filter((file) => !names.has(topNameOf(file))), ...byPath.values()];
  checkCount(all.length);
  const earlier = Map.groupBy(
    files.filter((file) => names.has(topNameOf(file))),
    topNameOf,
  ).values();
  return { all, replaced: [...earlier, ...added.filter((file) => byPath.get(file.path) !== file).map((file) => [file])] };
}

/** Adds replaced items again, each under a free name such as `IMG_1-2.png`. */
export function withRestored(files: readonly DroppedFile[], replaced: readonly Item[]): DroppedFile[] {
  const taken = new Set(files.map(topNameOf));
  const restored = replaced.flatMap((item) => {
    const name = item[0] ? topNameOf(item[0]) : '';
    let free = name;
    for (let n = 2; taken.has(free); n++) free = name.replace(/(?<=.)(\.\w+)*$/, `-${n}$&`);
    taken.add(free);
    return item.map(({ path, file }) => ({ path: free + path.slice(name.length), file }));
  });
  checkCount(files.length + restored.length);
  return [...files, ...restored];
}

/** Above this total size, reading all files would delay a preview. */
const SAMPLED_ABOVE_BYTES = 16 * MIB;
/** As much as the packer reviews of a script. */
const SAMPLE_BYTES = 64 * 1024;
const SETTINGS_FILE = /\.(json|ya?ml|toml|lock)$/i;

/** The same files with only the start of their data, which gives a new job the same shards. The packer parses the file `table`. */
export function sampleOf(files: readonly DroppedFile[], table: string | undefined): readonly DroppedFile[] {
  if (files.reduce((sum, { file }) => sum + file.size, 0) <= SAMPLED_ABOVE_BYTES) return files;
  return files.map(({ path, file }) => {
    const isWhole = path === table || SETTINGS_FILE.test(path);
    return { path, file: isWhole ? file : new File([file.slice(0, SAMPLE_BYTES)], file.name, { lastModified: file.lastModified }) };
  });
}
