import { rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

import { downloadFiles } from '#tests/support/downloaded-results.ts';
import { folderWith, packIn } from '#tests/support/packed-jobs.ts';
import { runCorpgrid } from '#tests/support/run-corpgrid.ts';
import { uploadSink } from '#tests/support/upload-sink.ts';

it('`run` says what it sends and leaves out, sends it once, and prints the equal job file', async () => {
  const folder = await folderWith({
    'main.py': 'm',
    '.env': '',
    '.git/': '',
    'in/a.txt': 'a',
    'in/B.TXT': 'b',
    'ref.bin': 'r',
  });
  await downloadFiles(`${folder}/out`, { old: '' });
  const { env, specs } = await uploadSink();
  const flags = ['--each', 'in/*.txt', '--input', 'ref.bin', '--out', 'out', '--no-wait', '--clean'];
  // The name of the printed job file is among those that shards see.
  writeFileSync(path.join(folder, '.job.yaml'), '');
  const command = ['--', 'python3', 'main.py', '--name', '{file}', '007', '{typo}', '--'];
  const first = await runCorpgrid(['run', ...flags, '--json', ...command], env, folder);
  expect([first.code, JSON.parse(first.stdout)]).toMatchObject([0, { name: 'python3', shards: 1 }]);
  expect(specs[0]?.run).toEqual(command.slice(1));
  const linesOf = (stderr: string): string[] => stderr.split('\n').filter((line) => /^(left out|warning|work|input)/.test(line));
  expect(linesOf(first.stderr)).toEqual([
    'left out: in/B.TXT matches the pattern only in another letter case',
    'left out: out/ was written by a download',
    expect.stringMatching(/^working directory: 3 files, \d+ B, uploaded$/),
    expect.stringMatching(/^input ref\.bin: 1 file, \d+ B, uploaded$/),
    expect.stringMatching(/^input files: 1 file, \d+ B, uploaded$/),
  ]);

  // A job file does not know the --out folder, and would send its files and their times.
  rmSync(path.join(folder, 'out'), { recursive: true });
  writeFileSync(path.join(folder, 'in/a.txt'), 'changed');
  const second = await runCorpgrid(['run', ...flags, '--json', ...command], env, folder);
  expect(
    linesOf(second.stderr)
      .slice(-3)
      .map((line) => line.split(', ').at(-1)),
  ).toEqual(['already on the grid', 'already on the grid', 'uploaded']);

  const printed = await runCorpgrid(['run', ...flags, '--print', ...command], {}, folder);
  expect(specs[1]).toEqual((await packIn(folder, printed.stdout)).spec);
});
