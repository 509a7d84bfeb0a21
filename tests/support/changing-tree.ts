import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import path from 'node:path';

import { seededRandom } from '#runtime/simulation/random.ts';

import { seededBytes } from './seeded-bytes.ts';

/** Prints each entry below the current folder with its type, mode, link count and link target, and the hash of each file. */
export const describeScript = (more = ''): string =>
  `(find . -mindepth 1 -printf '%p %y %m %n %l ${more}\\n'; find . -type f -exec sha256sum {} +) | LC_ALL=C sort`;

export function describeFolder(cwd: string, more = ''): string {
  return execFileSync('sh', ['-c', describeScript(more)], { cwd, encoding: 'utf8' });
}

/** Fills a folder with `count` files of about `bytes`. The returned function makes one random change, and returns its kind. */
export function changingTree(root: string, seed: number, count: number, bytes: number): () => string {
  const random = seededRandom(seed);
  const below = (n: number): number => Math.floor(random() * n);
  const pick = <T>(values: readonly T[]): T => values[below(values.length)] as T;
  const find = (...test: string[]): string[] =>
    execFileSync('find', [root, ...test], { encoding: 'utf8' })
      .trim()
      .split('\n')
      .sort();
  const anyFile = (): string => pick(find('-type', 'f'));
  const anyFolder = (): string => pick(find('-mindepth', '2', '-type', 'd'));
  const newPath = (): string => path.join(pick(find('-type', 'd')), `${pick(['a', 'd1.', 'é ', 'Z'])}${below(1e9)}`);
  function write(file: string, size = 1 + below(2 * bytes)): void {
    fs.mkdirSync(path.dirname(file), { recursive: true });
    fs.writeFileSync(file, seededBytes(size, random()));
  }
  function replace(location: string, create: (at: string) => void): void {
    fs.rmSync(location, { recursive: true });
    create(location);
  }
  const changes: Record<string, () => unknown> = {
    edit: () => write(anyFile()),
    'edit that keeps the size and the mtime'() {
      const file = anyFile();
      const { size, mtimeMs } = fs.statSync(file);
      write(file, size);
      fs.utimesSync(file, mtimeMs / 1000, mtimeMs / 1000);
    },
    add: () => write(newPath()),
    'add a large file': () => write(newPath(), 1_100_000),
    'add an empty file': () => write(newPath(), 0),
    'add an empty folder': () => fs.mkdirSync(newPath()),
    'add a link': () => fs.symlinkSync(`f${below(count)}`, newPath()),
    delete: () => fs.rmSync(pick(find('!', '-type', 'd'))),
    'delete a folder': () => fs.rmSync(anyFolder(), { recursive: true }),
    'empty a folder': () => replace(anyFolder(), fs.mkdirSync),
    rename: () => fs.renameSync(anyFile(), newPath()),
    'rename a folder': () => fs.renameSync(anyFolder(), path.join(root, `m${below(1e9)}`)),
    'turn a file into a folder': () => replace(anyFile(), (at) => write(path.join(at, 'inner'))),
    'turn a folder into a file': () => replace(anyFolder(), write),
    'turn a folder into a link': () => replace(anyFolder(), (at) => fs.symlinkSync('..', at)),
    chmod: () => fs.chmodSync(anyFile(), 0o755),
    touch: () => fs.utimesSync(anyFile(), 0, below(1e9)),
  };
  for (let n = 0; n < count; n++) {
    const file = path.join(root, `d${below(4)}`, `e${below(8)}`, `f${n}`);
    write(file);
    fs.utimesSync(file, n, n);
  }
  const due: string[] = [];
  return () => {
    if (due.length === 0) due.push(...Object.keys(changes));
    const [kind = ''] = due.splice(below(due.length), 1);
    changes[kind]?.();
    return kind;
  };
}
