import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';

/** Writes the inputs of a job whose shards each put a line before their file. */
export function fileJob(cwd: string, inputs: readonly Buffer[]) {
  const name = (n: number) => String(n).padStart(4, '0');
  mkdirSync(path.join(cwd, 'in'), { recursive: true });
  for (const [n, bytes] of inputs.entries()) writeFileSync(path.join(cwd, 'in', name(n)), bytes);
  return {
    cwd,
    args: ['--no-workdir', '--each', 'in/*', '--output', '*.out', '--', 'sh', '-c', '(echo; cat {file}) > {name}.out'],
    /** The hash of each output file, by its name. */
    expected: Object.fromEntries(inputs.map((bytes, n) => [`${name(n)}.out`, hash('sha256', Buffer.concat([Buffer.from('\n'), bytes]))])),
    found(folder = 'results') {
      const names = readdirSync(path.join(cwd, folder)).filter((each) => each.endsWith('.out'));
      return Object.fromEntries(names.map((each) => [each, hash('sha256', readFileSync(path.join(cwd, folder, each)))]));
    },
  };
}
