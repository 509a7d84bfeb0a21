import { describe, expect, it } from 'vitest';

import { globMatcher } from '#runtime/files/glob.ts';

import { usesOfOtherShards } from '../../../../ui/src/routes/job/other-shards.ts';
import { EMPTY_INDEX, extendIndex } from '../../../../ui/src/routes/job/results/output-index.ts';
import { nameScale, numberScale } from '../../../../ui/src/routes/job/table/chart-scale.ts';
import { namedInputs, suggestedPatterns, suggestedSource } from '../../../../ui/src/routes/jobs/new/command-files.ts';
import { defaultName } from '../../../../ui/src/routes/jobs/new/job-form.ts';
import { withAdded, withRestored } from '../../../../ui/src/routes/jobs/new/dropped-files.ts';

describe('the suggested patterns', () => {
  it.each<[string, string[], string[]]>([
    ['convert {file} x', ['p/berlin/1.png', 'p/paris/1.png', 'p/paris/2.JPG', 'p/3.png'], []],
    ['sh run.sh {file}', ['take [1]/a.mov', 'take [1]/{b,c}.mov', 'plain'], ['run.sh', '.git/a', 'lib/util.py', 'README.md']],
    ['join {file} ./d/rates.csv', ['d/rates1.csv', 'd/may.csv', 'd/r.csv', 'd/2024.csv'], ['d/rates.csv']],
    ['./tool --config=model {file}', ['a', 'b.txt', 'model2'], ['tool', 'model']],
    ['python3 {file}', ['a.py', 'b.py'], []],
    ['ffprobe {file}', ['cars/license_001.png', 'cars/readme_2.png', 'cars/drive.ts'], ['LICENSE']],
    ['python3 score.py {file} {stem}.json', ['a.png', 'b.png', 'c.png'], ['a.json', 'b.json', 'score.py']],
    ['train {file} --labels=labels/{stem}.txt', ['images/a.png'], ['labels/a.txt']],
    ['convert {file} {stem}.jpg', ['a.png', 'b.png', 'c.png', 'a.jpg'], []],
  ])('of `%s` match all data files and no others', (script, data, others) => {
    const paths = [...others, ...data];
    expect(paths.filter(globMatcher(suggestedPatterns(script, paths)))).toEqual(data);
  });

  it('stay few for many files', () => {
    const paths = Array.from({ length: 5_000 }, (_, n) => `d/${n % 50}/part${n}.csv`);
    expect(suggestedPatterns('wc {file}', paths)).toEqual(['d/**/*.csv']);
  });
});

it.each([
  ['missing', 'stop/a.txt', ['stop/a.txt']],
  ['missing', 'stop/', ['stop']],
  ['unsent', 'texts/b.txt', ['texts/b.txt']],
  ['listed', 'texts', ['texts/*']],
  ['listed', '.', []],
  ['listed', 'frames', []],
  ['missing', 'texts/other.txt', []],
  ['missing', 'a.txt', []],
])('a shard that has %s %s wanted the inputs of others at %j', (kind, subject, paths) => {
  expect(usesOfOtherShards([{ kind, subject }], { files: ['stop/a.txt', 'texts/a.txt', 'texts/b.txt'], patterns: [] })).toEqual(paths);
});

it('lists the outputs of a merge first, and once', async () => {
  const list = async (from, limit) => {
    const shards = Array.from({ length: Math.min(limit, 150 - from) }, (_, n) => ({ shard: from + n, input: '', files: [{ path: 'x' }] }));
    return { shards, next: from + limit < 150 ? from + limit : null };
  };
  const { outputs } = await extendIndex(await extendIndex(EMPTY_INDEX, list, 149), list, 149);
  expect(outputs.map(({ shard }) => shard)).toEqual([149, ...Array(149).keys()]);
});

it.each<[string, string[]]>([
  ['sh mean.sh {file} < "rates.csv" | tee all.txt', ['mean.sh', 'rates.csv']],
  ['cc -o fast fast.c && ./fast; ./slow', ['slow']],
  ['python3 -c "import os.path" /data/a.csv $HOME/b.csv *.csv; jq .json example.com', []],
])('`%s` names the files %j', (script, names) => expect(namedInputs(script)).toEqual(names));

it('keeps replaced files and folders under free names', () => {
  const filesAt = (...paths: string[]) => paths.map((path) => ({ path, file: new File([], path) }));
  const { all, replaced } = withAdded(filesAt('a.tar.gz', 'a-2.tar.gz', 'in/x', 'in/y'), filesAt('a.tar.gz', 'in/x', 'b', 'b'));
  const paths = withRestored(all, replaced).map(({ path }) => path);
  expect(paths).toEqual(['a-2.tar.gz', 'a.tar.gz', 'in/x', 'b', 'a-3.tar.gz', 'in-2/x', 'in-2/y', 'b-2']);
});

describe('an axis of the chart', () => {
  it.each([
    [
      ['0.1', '0.35', '0.7'],
      ['0', '0.2', '0.4', '0.6', '0.8'],
    ],
    [
      ['1e-4', '0.001', '0.01', '0.1'],
      ['0.0001', '0.001', '0.01', '0.1'],
    ],
    [
      ['-26.5', '70.5'],
      ['-40', '-20', '0', '20', '40', '60', '80'],
    ],
    [
      ['3', '3'],
      ['3', '4'],
    ],
  ])('covers %j', (cells, ticks) => {
    const scale = numberScale(cells, Number);
    expect(scale.ticks.map(({ text }) => text)).toEqual(ticks);
    for (const cell of cells) expect(Math.abs(scale.positionOf(cell) - 0.5)).toBeLessThan(0.5 + 1e-9);
  });

  it('gives equal names one position', () => {
    expect(['a', 'b'].map(nameScale(['a', 'b', 'a']).positionOf)).toEqual([0.25, 0.75]);
  });
});

it.each([
  ['python3 fit.py {rate}', ['rates.csv'], 'csv'],
  ['python3 fit.py {id}', ['rows.jsonl'], 'jsonl'],
  ['wc {file}', ['rates.csv'], 'each'],
  ["awk '{print}' rates.csv", ['rates.csv'], 'single'],
  ['python3 fit.py {rate}', ['fit.py'], 'single'],
])('%s with %j runs as %s', (script, paths, source) => {
  expect(suggestedSource(script, paths)).toBe(source);
});

it.each([
  ['python3 -u src/fit.py 1', 'fit.py'],
  ['python3 -m pytest', 'pytest'],
  ['python3 -c "print(1)"', 'python3'],
  ['python3 {file}', 'python3'],
  ['convert a b', 'convert'],
])('%s is named %s', (script, name) => {
  expect(defaultName(script)).toBe(name);
});
