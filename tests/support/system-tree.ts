import { mkdirSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { temporaryFolder } from './temporary-folder.ts';

type Files = Readonly<Record<string, string>>;

/** A folder that stands for `/`. Its files are executable, so they may be doubles of programs. */
export async function systemTree(initial: Files): Promise<{ root: string; write: (files: Files) => void }> {
  const root = await temporaryFolder('system');
  function write(files: Files): void {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(path.dirname(path.join(root, name)), { recursive: true });
      writeFileSync(path.join(root, name), text, { mode: 0o755 });
    }
  }
  write(initial);
  return { root, write };
}
