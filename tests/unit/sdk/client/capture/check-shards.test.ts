import { randomUUID } from 'node:crypto';
import { realpathSync } from 'node:fs';

import { describe, expect, it, onTestFinished } from 'vitest';

import { comparedListing } from '#contract/environments/machine-paths.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { removeScan } from '#runtime/files/scan-cache.ts';
import { readCaptureList, writeCaptureList } from '#sdk/client/capture/capture-list.ts';
import { ShardChecker } from '#sdk/client/capture/check-shards.ts';
import { isMarked } from '#sdk/client/capture/checked-shard.ts';
import { tryMarked } from '#sdk/client/capture/choose-repair.ts';
import { describeChecks } from '#sdk/client/capture/describe-checks.ts';
import { outputPatternOf } from '#sdk/client/capture/outer-outputs.ts';
import { writeTree } from '#tests/support/environments.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const OUTPUT = { sha256: '0'.repeat(64), size: 0 };

async function disk() {
  const top = realpathSync(await temporaryFolder('checks'));
  writeTree(top, {
    'p/.git/HEAD': '',
    'p/.env': 'PASSWORD=made-up-4711',
    'p/results/old': '',
    'p/__pycache__/a.pyc': '',
    'data/a': '',
    'data/libcuda.so.1': '',
    '.ssh/config': '',
    '.notes': '',
    dangling: '-> nowhere',
    alias: '-> data',
    'nfs/there': '',
  });
  const origin = {
    root: `${top}/p`,
    folder: `${top}/p`,
    outFolders: [`${top}/p/results`],
    shardFiles: [],
    inputs: [],
    moved: [],
    packedAt: Infinity,
  };
  const checker = new ShardChecker(origin, top, new Map([[`${top}/nfs`, false]]));
  const recordOf = (lines: readonly string[], device = 'a') => ({
    device,
    failed: false,
    observations: [['checked', '', ''], ...lines.map((line) => [...line.replace('~', top).split(' '), ''].slice(0, 3))],
  });
  const checkAll = (records: object[]) => checker.check({ shard: 3, seconds: 1, output: OUTPUT, device: 'a' }, records);
  return { top, origin, checker, recordOf, checkAll, check: (...lines: string[]) => checkAll([recordOf(lines)]) };
}

describe('a captured shard', () => {
  it.each([
    ['missing ~/p/.git/HEAD', true],
    ['missing ~/p/__pycache__/a.pyc', true],
    ['missing ~/dangling', true],
    ['missing ~/alias/a', true],
    ['missing ~/p/results/old', true],
    ['created ~/data/a', true],
    ['replaced ~/dangling', true],
    ['unsent ~/data/deleted', true],
    ['listing ~/data 0', true],
    ['missing ~/data/b', false],
    ['replaced ~/data/a', false],
    ['created ~/p/results/old', false],
    ['missing ~/data/libcuda.so.1', false],
    ['missing /etc/passwd', false],
    ['missing ~/.ssh/config', false],
    [`listing ~/data ${sha256Of(comparedListing('/data', ['a']))}`, false],
  ])('that reports "%s" is marked: %s', async (line, expected) => {
    expect(isMarked((await disk()).check(line))).toBe(expected);
  });

  it('is marked by the record of any vote, and not checked without the accepted one’s', async () => {
    const { checkAll, recordOf } = await disk();
    const cases = [
      [recordOf([]), recordOf(['missing ~/data/a'], 'b')],
      [recordOf([], 'b')],
      [recordOf([]), { ...recordOf(['missing ~/data/a']), failed: true }],
    ];
    expect(cases.map((records) => isMarked(checkAll(records)) || checkAll(records).gap)).toEqual([true, 'unrecorded', undefined]);
  });

  it.each(['missing ~/nfs/there', 'missing ~/nfs/absent', 'incomplete bound'])('that reports "%s" is not checked', async (line) => {
    const { check, origin, checker } = await disk();
    expect(describeChecks([check(line)], origin, checker.disk)).toEqual({
      warnings: [],
      notes: [expect.stringMatching(/^not checked: shard 3/)],
    });
  });

  it('fails for a withheld file of the project, but not for one of the home folder', async () => {
    const { check, origin, checker } = await disk();
    expect(describeChecks([check('unsent ~/p/.env', 'missing ~/.ssh/config')], origin, checker.disk)).toEqual({
      warnings: [expect.stringMatching(/shard 3 tried to read .env, .*--exclude.*Add --input .env$/)],
      notes: [],
    });
  });

  it('chooses the shard of the next trial, but no file, and gets no recommendation of a private one', async () => {
    const { check, origin, checker } = await disk();
    const captureList = `capture-test-${randomUUID()}`;
    onTestFinished(() => removeScan(captureList));
    const paths = ['system', 'used', 'packages', 'listed', 'imported', 'absent', 'widened', 'withheld', 'cleared', 'shown'].map((name) => [
      name,
      [],
    ]);
    const list = { ...Object.fromEntries(paths), triedAt: 0, wasCut: false, hasBytecode: false };
    writeCaptureList(captureList, list);
    const { warnings } = describeChecks(
      [check('missing ~/.notes', 'missing ~/.ssh', 'listing ~ 0')],
      { ...origin, captureList },
      checker.disk,
    );
    expect([warnings, readCaptureList(captureList)]).toEqual([[expect.not.stringContaining('--input')], { ...list, nextShard: 3 }]);
  });
});

describe('a repair', () => {
  /** Each shard lacks its letters, and its trial reaches the lower-case ones. */
  async function repair(shards: readonly string[], unfinished: number) {
    const misses = new Map(shards.flatMap((each) => each.split('')).map((location) => [location, { kind: 'entry', location }]));
    const marked = shards.map((letters, shard) => ({ shard, misses: letters.split('').map((letter) => misses.get(letter)) }));
    const tried: number[] = [];
    const provides = ({ location }: { location: string }) =>
      /[a-z]/.test(location) && tried.some((shard) => shards[shard].includes(location));
    const attempt = async ({ shard }: { shard: number }) => void tried.push(shard);
    return { reason: await tryMarked(marked, { provides, attempt, shards: unfinished }), tried };
  }

  it.each([
    [['a', 'a', 'ab'], 0, [0, 2], undefined],
    [['X', 'Xa', 'X'], 0, [0, 1], undefined],
    [['X', 'X', 'X'], 0, [0], undefined],
    [['a'], 0, [0], undefined],
    [['a'], 9, [0, 1], undefined],
    [['a', 'a'], 9, [0], undefined],
    ['abcdefghij'.split(''), 0, [0, 1], '8 more shards would each need a trial'],
  ])('of shards that lack %j, in a running job of %i, tries %j', async (shards, unfinished, tried, reason) => {
    expect(await repair(shards, unfinished)).toEqual({ tried, reason });
  });
});

it('an output pattern outside the project names its real folder', async () => {
  const { top } = await disk();
  const patterns = ['out/*', '~/alias/*.csv', '../new/{index}/a', `${top}/p/in/*`].map((each) =>
    outputPatternOf(each, { workdir: `${top}/p`, home: top }),
  );
  expect(patterns).toEqual(['out/*', `outside-project${top}/data/*.csv`, `outside-project${top}/new/{index}/a`, 'in/*']);
});
