import { randomUUID } from 'node:crypto';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { captureHost } from '#bin/commands/jobs/run/capture-host.ts';
import { recordOfShard } from '#contract/agent/watch-record.ts';
import { programDigest } from '#runtime/os/program-digest.ts';
import { compareRecord } from '#sdk/client/missed/compare-record.ts';
import { packDefinition } from '#sdk/client/pack-job.ts';

const NOTHING = { warnings: [], notes: [] };

/** A packed project, beside a home folder and a network drive. An observation is written as `KIND SUBJECT`. */
async function project(files: Record<string, string>, job: object = {}) {
  const top = realpathSync(mkdtempSync(path.join(tmpdir(), 'corpgrid-missed-')));
  onTestFinished(() => rmSync(top, { recursive: true }));
  const root = path.join(top, 'project');
  for (const [name, text] of Object.entries({ 'main.py': '', ...files })) {
    const location = path.join(root, name);
    mkdirSync(path.dirname(location), { recursive: true });
    if (text.startsWith('-> ')) symlinkSync(text.slice(3), location);
    else writeFileSync(location, text, { mode: text.startsWith('#!') ? 0o755 : 0o644 });
  }
  const packed = await packDefinition({ run: ['true'], ...job }, root, randomUUID(), { captureHost: captureHost(() => {}) });
  packed.close();
  const machine = { home: `${top}/home`, mounts: new Map([[`${top}/nfs`, false]]), variables: { PATH: `${top}/bin` } };
  function compare(lines: readonly string[], { failed = false, detail = '' } = {}) {
    const observations = lines.map((line) => {
      const [kind] = line.split(' ', 1);
      const subject = line.slice(kind.length + 1);
      return kind === 'used' ? ['present', subject, kind] : [kind, subject, detail];
    });
    return compareRecord(recordOfShard(3, { observations, seconds: 0, failed }, 1), packed.origin, machine);
  }
  return { top, root, compare, origin: packed.origin };
}

describe('a file that a shard missed', () => {
  it.each([
    ['data/shop.db-wal', 'data/shop.db-wal, which was not sent because git ignores it. Add --input data'],
    ['.my settings', ".my settings, which was not sent because it is hidden. Add --input '.my settings'"],
    ['data/shop.db', 'data/shop.db, which was not sent because git ignores it. Add --input data'],
    ['linked.png', 'linked.png, which was not sent because a link leads out of the folder. Add --input linked.png'],
    ['/textures/a.png', '../textures/a.png, which is outside the working directory. Add --input ../textures'],
    ['~/.sqliterc', '~/.sqliterc, which is outside the working directory. Add --capture'],
  ])('is named with the reason and the fix: %s', async (subject, text) => {
    const { compare } = await project({
      '.gitignore': 'data/',
      'data/shop.db': '',
      'data/shop.db-wal': '',
      '.my settings': '',
      '../textures/a.png': '',
      'linked.png': '-> ../textures/a.png',
      '../home/.sqliterc': '',
    });
    const needsCapture = text.endsWith('--capture') || undefined;
    expect(compare([`missing ${subject}`])).toEqual({ warnings: [`shard 3 looked for ${text}`], notes: [], needsCapture });
  });

  it.each([
    ['../store/*.db', 'store/a.db-wal', '../store'],
    ['../store/a.db', 'a.db-wal', '../store/a.db-wal'],
  ])('is found beside the input %s', async (pattern, subject, input) => {
    const { compare } = await project({ '../store/a.db': '', '../store/a.db-wal': '' }, { shards: { each: [pattern] } });
    for (const line of [`missing ${subject}`, `listed ${path.dirname(subject)}`])
      expect(compare([line, 'present main.py']).warnings).toEqual([expect.stringMatching(`${subject}, .* Add --input ${input}$`)]);
  });

  it('is found through a listing, unlike the files of other shards', async () => {
    const files = { '.gitignore': 'data/', 'data/a.png': '', 'data/b.png': '', 'data/a.pgw': '' };
    const { compare } = await project(files, { shards: { each: ['data/*.png'] } });
    const warning = 'shard 3 listed a folder without data/a.pgw, which was not sent because git ignores it. Add --input data';
    expect(compare(['listed data', 'present data/a.png']).warnings).toEqual([warning]);
    expect(compare(['listed data'], { detail: '1' }).warnings).toEqual([warning]);
    expect(compare(['listed data'], { detail: '3' })).toEqual(NOTHING);
  });

  it('counts in Python’s search only if it is a module', async () => {
    const { compare } = await project({ '.gitignore': 'local*', 'local.py': '', 'local.csv': '' });
    expect(compare(['imported .', 'present main.py']).warnings).toEqual([expect.stringMatching(/without local\.py, which/)]);
  });

  it.each([
    ['import local', 1],
    ['import json', 0],
  ])('counts as a module only if the program names it: %s', async (source, warnings) => {
    const { compare } = await project({ '.gitignore': 'local*', 'local.py': '', 'main.py': source });
    expect(compare(['imported .', 'used main.py']).warnings).toHaveLength(warnings);
  });

  it.each([
    ['d/b.csv', 1],
    ['d/a.log', 1],
    ['d/other.json', 1],
    ['d/sub/b.csv', 1],
    ['d/.zattrs', 1],
    ['d/run.log', 0],
    ['d/.gitkeep', 0],
  ])('in a folder whose a.csv was read, %s causes %i warnings', async (name, warnings) => {
    const { compare } = await project({ '.gitignore': 'd/*\n!a.csv', 'd/a.csv': '', [name]: '' });
    expect(compare(['listed d', 'used d/a.csv']).warnings).toHaveLength(warnings);
  });

  it('is not an input that the command has removed', async () => {
    const { compare } = await project({ '.gitignore': 'b/', 'a/1': '', 'b/1': '' }, { inputs: ['b'] });
    expect(compare(['listed a', 'listed b'])).toEqual(NOTHING);
  });

  it('is named if the sandbox has a folder of its own at that path', async () => {
    const { compare } = await project({ '../lib/a.csv': '' });
    expect(compare(['shadowed ../lib']).warnings).toEqual([expect.stringContaining('../lib/, which is outside')]);
  });

  it('is no warning if it is absent here too, a cache, or what the command made itself', async () => {
    const { compare } = await project({ '.gitignore': '*.o', 'a.o': '', '.pytest_cache/v': '', '../home/.cache/x': '', 'results/r': '' });
    expect(compare(['missing other', 'missing .pytest_cache/v', 'missing ~/.cache/x', 'later-kind a.o'])).toEqual(NOTHING);
    expect(compare(['created a.o', 'listed .', 'present a.o', 'present main.py'])).toEqual({
      warnings: [],
      notes: [],
      details: [expect.stringContaining('looked for and then created a.o')],
    });
  });

  it('is recommended with its folder after a failure, unless that has a secret', async () => {
    const { compare } = await project({ '.gitignore': 'a/\nb/', 'a/1': '', 'a/2': '', 'b/1': '', 'b/id_rsa': '' });
    expect(compare(['missing a/1', 'missing b/1'], { failed: true }).warnings).toEqual([
      expect.stringMatching(/Add --input a --input b\/1$/),
    ]);
  });
});

describe('the advice', () => {
  const files = {
    '.gitignore': 'data/\nbuild/\nnode_modules/',
    'data/a': '',
    '.settings': '',
    'build/tests.cmake': '',
    'build/sub/app.so': '\x7fELF',
    'node_modules/x/index.js': '',
    '../home/R/lib': '',
    '../home/.cache/models/a': '',
  };

  it.each([
    [['data/a'], '--input data'],
    [['build/tests.cmake'], '--capture'],
    [['node_modules/x/index.js'], '--capture'],
    [['~/.cache/models'], '--capture'],
    [['data/a', '.settings', '~/R/lib', 'build/sub/app.so'], '--capture --input data --input .settings'],
  ])('is one warning for %j', async (missing, options) => {
    const { compare } = await project(files);
    const { warnings } = compare(
      missing.map((name) => `missing ${name}`),
      { failed: true },
    );
    expect(warnings.map((text) => text.split('. Add ')[1])).toEqual([options]);
  });

  it('names no --capture to a job that has another environment', async () => {
    const { compare } = await project(files, { environment: { conda: ['jq'] } });
    expect(compare(['missing build/tests.cmake', 'missing ~/R/lib']).warnings).toEqual([expect.stringMatching(/ Add --input build$/)]);
  });

  it('has no warning for a folder that the shard has made and filled, but one if it has found that folder empty', async () => {
    const { compare } = await project(files);
    expect(compare(['made build', 'missing build/sub/app.so', 'listed build', 'present build/tests.cmake']).warnings).toEqual([]);
    expect(compare(['made data', 'listed data']).warnings).toEqual([expect.stringContaining('Add --input data')]);
  });
});

describe('a record that lies', () => {
  const files = { '.env': '', '../home/.ssh/config': '', '../home/.notes': '', '../keys/site.pem': '', plain: '-> ../home/.notes' };

  it.each([
    '.env',
    '~/.ssh/config',
    '/home/.ssh',
    '/home/.notes',
    '/keys',
    '/keys/site.pem',
    'plain',
    '../home/.notes',
    '.',
    '/',
    '/project',
  ])('gets no recommendation for %s', async (subject) => {
    const { compare } = await project(files);
    expect(JSON.stringify(compare([`missing ${subject}`], { failed: true }))).not.toContain('--input');
  });

  it('learns the same of a network path whether it exists or not, also through a link', async () => {
    const { compare, top } = await project({ '../nfs/there': '', drive: '-> ../nfs' });
    for (const subject of [`${top}/nfs/there`, `${top}/nfs/absent`, 'drive/there', '/nfs/there'])
      expect(compare([`missing ${subject}`])).toEqual({ warnings: [], notes: [expect.stringContaining('network drive')] });
  });

  it('cannot write to the terminal', async () => {
    const { compare } = await project({});
    expect(compare(['refused \u001b[2Ja\nb'], { failed: true }).notes).toEqual([expect.stringContaining('\ufffd[2Ja\ufffdb')]);
  });
});

it('--bring is recommended only to a job that can have it', async () => {
  const { compare } = await project({ '../bin/solver': '#!/bin/sh' }, { environment: { conda: ['jq'] } });
  expect(compare(['started solver'], { detail: '1-other' }).notes).toEqual([expect.stringContaining('--conda chooses')]);
});

it('a program of the machine is named if it differs from the one on the user’s PATH', async () => {
  const { compare, top } = await project({ '../bin/solver': '#!/bin/sh' });
  expect(compare(['started solver'], { detail: programDigest(`${top}/bin/solver`) })).toEqual(NOTHING);
  expect(compare(['started solver'], { detail: '1-other' }).notes).toEqual([
    expect.stringContaining(`differs from your ${top}/bin/solver`),
  ]);
});
