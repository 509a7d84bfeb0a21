import { buffer } from 'node:stream/consumers';

import { describe, expect, it } from 'vitest';

import type { AttemptSpec, VoteMessage } from '#contract/agent/agent-link.ts';
import { JobSpec } from '#contract/jobs/job-spec.ts';
import type { Body } from '#contract/primitives.ts';
import { voteBytes } from '#contract/receipts/receipt.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import { withSystem } from '#tests/support/actors.ts';
import { type Files, fileSetOf } from '#tests/support/file-sets.ts';
import type { Answer } from '#tests/support/simulated-device.ts';
import { type SimulatedGrid, simulatedGrid } from '#tests/support/simulated-grid.ts';

/** Jobs with `from`. A job's command is the JSON of what each of its shards writes. A change named `noise` differs in each attempt. */

const idOf = (n: number): string => `0000000${n}-3b7a-4c55-8a44-5d1f0c9b7e21`;
const [A, B, C, D] = [idOf(1), idOf(2), idOf(3), idOf(4)];
const BY = { tenant: 'default', name: 'simulation', role: 'submitter' } as const;

interface Scene {
  readonly grid: SimulatedGrid;
  readonly addDevice: () => Promise<unknown>;
  /** Waits for the work in virtual time, and then until all jobs have ended. */
  readonly finish: <T>(work?: Promise<T>) => Promise<T | undefined>;
  readonly submit: (id: string, writes: readonly (Files | string)[], fields?: object) => Promise<unknown>;
  readonly commandsOf: (id: string) => AttemptSpec[];
  readonly read: (body: Body | undefined) => Promise<Buffer>;
}

function withScene(work: (scene: Scene) => Promise<void>): Promise<void> {
  return withSystem(
    async (stage) => {
      const grid = await simulatedGrid(stage);
      const commands: AttemptSpec[] = [];
      const own = {
        kinds: ['process' as const],
        sandbox: 'isolated' as const,
        memoryBytes: 2 ** 34,
      };
      const answer: Answer = (command, device) => {
        commands.push(command);
        const writes = (JSON.parse(command.process?.argv?.[1] ?? '') as (Files | string)[])[command.shard] ?? {};
        if (typeof writes === 'string') return writes === 'fails' ? writes : { output: Buffer.from(writes) };
        if (command.process?.changes !== true) return { output: fileSetOf(writes) };
        const attachmentBytes = fileSetOf('noise' in writes ? { ...writes, noise: String(commands.length) } : writes);
        const attachment = { sha256: sha256Hex(attachmentBytes), size: attachmentBytes.length };
        const signatureOf = ({ output }: VoteMessage) =>
          Buffer.from(device.key.sign(voteBytes({ ...command, module: command.module.sha256, output, attachment }))).toString('hex');
        return {
          output: Buffer.from('printed'),
          spoil: (vote) => ({ ...vote, attachment, attachmentBytes, signature: signatureOf(vote) }),
        };
      };
      await grid.addDevice('first', answer, own);
      await work({
        grid,
        addDevice: () => grid.addDevice('second', answer, own),
        async finish(pending) {
          pending?.catch(() => {});
          await stage.host.advance(20_000);
          return pending;
        },
        submit(id, writes, fields = {}) {
          const job = { version: 1, name: `step${id[7]}`, run: ['write', JSON.stringify(writes)], outputs: ['**'] };
          return grid.jobService.submit({ id, spec: JobSpec.parse({ ...job, shards: { count: writes.length || 1 }, ...fields }) }, BY);
        },
        commandsOf: (id) => commands.filter(({ job }) => job === id).sort((a, b) => a.shard - b.shard),
        async read(body) {
          if (body === undefined || body.size === 0) return Buffer.alloc(0);
          const [first = 0, last] = body.get?.headers['range']?.match(/\d+/g)?.map(Number) ?? [];
          const opened = await grid.objects.open(/[\da-f]{64}/.exec(body.get?.url ?? '')?.[0] ?? '');
          const bytes = (await buffer(opened?.stream ?? (async function* () {})())).subarray(
            first,
            last === undefined ? undefined : last + 1,
          );
          expect(sha256Hex(bytes)).toBe(body.sha256);
          return bytes;
        },
      });
      await grid.close();
    },
    { seed: 5 },
  );
}

const each = (...patterns: string[]): object => ({ shards: { each: patterns } });

describe('a job with sources', () => {
  it('gives one shard the files of all their shards, and names their manifests in its own', () =>
    withScene(async ({ grid, submit, finish, commandsOf, read }) => {
      await submit(A, [{ 'sums/2': 'two', same: 'x' }, { 'sums/1': 'one', same: 'x' }, {}]);
      await submit(B, ['printed'], { outputs: undefined });
      await submit(C, [{}], { from: [A, B] });
      await finish();
      const [command, ...others] = commandsOf(C);
      expect([others, command?.process?.bundles.length]).toEqual([[], 1]);
      const expected = fileSetOf({ 'sums/1': 'one', 'sums/2': 'two', same: 'x', 'shard-000000': 'printed' });
      expect(await read(command?.process?.bundles[0]?.body)).toEqual(expected);
      const [a = '', b = '', c = ''] = await Promise.all([A, B, C].map(async (id) => (await grid.store.findManifest(id))?.body));
      const sources = [a, b].map((body, n) => ({ job: [A, B][n], manifest: sha256Hex(Buffer.from(body)) }));
      expect(JSON.parse(c)).toMatchObject({ sources });
    }));

  it('gives each match to a shard of its own, and the other files to all', () =>
    withScene(async ({ grid, submit, finish, commandsOf, read }) => {
      await submit(A, [{ 'parts/b': 'bb', 'parts/empty': '', index: 'i' }, { 'parts/a': 'a', 'sets/x/1': '1' }, { 'sets/x/2': '2' }]);
      expect(await submit(B, [], { from: [A], ...each('parts/*', 'sets/*/') })).toMatchObject({ shardsUnknown: true, from: [A] });
      await finish();
      const summary = await finish(grid.jobService.summary(B, null));
      expect([summary?.state, summary?.shards, summary?.shardsUnknown]).toEqual(['done', 4, undefined]);
      const orders = commandsOf(B).map(({ process }) => process);
      expect(orders.map((order) => order?.env['CORPGRID_FILE'])).toEqual(['parts/a', 'parts/b', 'parts/empty', 'sets/x']);
      const inputs = await Promise.all(orders.map(async (order) => String(await read(order?.file?.body ?? order?.fileSet))));
      expect(inputs).toEqual(['a', 'bb', '', String(fileSetOf({ 'sets/x/1': '1', 'sets/x/2': '2' }))]);
      for (const order of orders) expect(await read(order?.bundles[0]?.body)).toEqual(fileSetOf({ index: 'i' }));
    }));

  it('combines each match with the values of a grid and an array', () =>
    withScene(async ({ submit, finish, commandsOf }) => {
      const product = { from: [A], shards: { each: ['*'], values: { grid: { rate: [1, 2] }, array: '7' } } };
      await submit(A, [{ a: 'a', b: 'b' }]);
      await submit(B, [], product);
      await finish();
      const names = ['CORPGRID_FILE', 'CORPGRID_PARAM_RATE', 'CORPGRID_INDEX'];
      expect(commandsOf(B).map(({ process }) => names.map((name) => process?.env[name]).join(''))).toEqual(['a17', 'a27', 'b17', 'b27']);
      expect(await finish(submit(B, [], product))).toMatchObject({ shards: 4 });
    }));

  it.each<[string, Files[], Files[], object, RegExp]>([
    [
      'two shards write one path',
      [{ x: '1' }, { x: '2' }],
      [{}],
      {},
      /^shards 0 and 1 of job step1 \(.*\) both wrote x, .* with \{shard\}$/,
    ],
    ['two jobs write one path', [{ x: '1' }], [{ x: '2' }], {}, /^job step1 .* and job step2 .* both wrote x, .* a folder of its own$/],
    [
      'a file has the name of a folder',
      [{ x: '1' }],
      [{ 'x/y': '2' }],
      {},
      /step1 .* wrote the file x, and .* step2 .* a folder of that name/,
    ],
    [
      'a pattern matches nothing',
      [{ 'a/1': '' }],
      [{ b: '' }],
      each('b', 'c/*'),
      /^no file of its sources matches c\/\*: they have a\/1, b$/,
    ],
    ['a pattern matches a folder', [{ 'a/1': '' }], [{}], each('a'), /write 'a\/\*', and for one shard for each folder, 'a\/'$/],
    ['the sources wrote nothing', [{}], [{}], each('*'), /they wrote no files, so check their `outputs`$/],
    ['a source fails', [{}], ['fails' as never], {}, /^it needs job step2 \(.*\), which is failed: /],
  ])('fails without running a shard if %s', (_, first, second, fields, reason) =>
    withScene(async ({ grid, submit, finish, commandsOf }) => {
      await submit(A, first);
      await submit(B, second);
      await submit(C, [{}], { from: [A, B], ...fields });
      await finish();
      expect(await grid.store.findJob(C)).toMatchObject({ state: 'failed', reason: expect.stringMatching(reason) });
      expect(commandsOf(C)).toEqual([]);
    }),
  );

  it('is refused if a source is missing, belongs to another tenant, or has failed', () =>
    withScene(async ({ grid, submit, finish }) => {
      await grid.submit(A, 1, 1, { tenant: 'other' });
      await submit(B, ['fails']);
      await finish();
      await expect(submit(D, [], { from: [C] })).rejects.toMatchObject({ code: 'NOT_FOUND', path: 'from[0]' });
      await expect(submit(D, [], { from: [A] })).rejects.toMatchObject({ code: 'NOT_FOUND', message: `from[0]: no job ${A}` });
      await expect(submit(D, [], { from: [B] })).rejects.toMatchObject({ code: 'CONFLICT', path: 'from[0]' });
    }));

  it('keeps its source from deletion while it waits, and is retried without it afterwards', () =>
    withScene(async ({ grid, submit, finish, commandsOf, read }) => {
      const { jobService } = grid;
      await submit(A, [{ 'p/1': 'one', 'p/2': 'two', index: 'i' }]);
      await submit(B, [{}, 'fails'], { from: [A], ...each('p/*') });
      await finish(jobService.control(B, 'pause', null));
      await expect(jobService.remove(A, null)).rejects.toMatchObject({ code: 'CONFLICT', message: expect.stringContaining(B) });
      await finish(jobService.control(B, 'resume', null));
      await jobService.remove(A, null);
      expect(await finish(jobService.retry(B, C, BY, true))).toMatchObject({ shards: 2, from: [A] });
      const [again, ...others] = commandsOf(C);
      expect([String(await read(again?.process?.file?.body)), again?.process?.bundles.length, others]).toEqual(['two', 1, []]);
    }));

  it('accepts a repeated submission after it has started, but no other spec', () =>
    withScene(async ({ submit, finish }) => {
      await submit(A, [{ a: '1', b: '2' }]);
      await submit(B, [], { from: [A], ...each('*') });
      await finish();
      expect(await submit(B, [], { from: [A], ...each('*') })).toMatchObject({ id: B, state: 'done', shards: 2 });
      await expect(submit(B, [], { from: [A], ...each('a') })).rejects.toMatchObject({ code: 'CONFLICT' });
    }));

  it('with `cache` runs only the shards whose files have changed', () =>
    withScene(async ({ submit, finish, commandsOf }) => {
      await submit(A, [{ a: '1', b: '2', c: '3' }]);
      await submit(B, [], { from: [A], cache: true, ...each('*') });
      await finish();
      await submit(C, [{ a: '1', b: 'changed', c: '3', 0: 'new' }]);
      await submit(D, [], { from: [C], cache: true, ...each('*') });
      await finish();
      expect(commandsOf(D).map(({ process }) => process?.file?.path)).toEqual(['0', 'b']);
    }));

  it('starts although the response to storing its shards was lost', () =>
    withScene(async ({ grid, submit, finish, commandsOf }) => {
      const resolveSpec = grid.store.resolveSpec.bind(grid.store);
      grid.store.resolveSpec = async (...args) => {
        grid.store.resolveSpec = resolveSpec;
        await resolveSpec(...args);
        throw new Error('the connection was lost');
      };
      await submit(A, [{ a: '1', b: '2', c: '3' }]);
      await submit(B, [], { from: [A], ...each('*') });
      await finish();
      expect([(await grid.store.findJob(B))?.state, commandsOf(B).length]).toEqual(['done', 3]);
    }));
});

describe('a source without `outputs`', () => {
  const CHANGES = { outputs: undefined, changes: true };
  const PRINTED = { 'shard-000000': 'printed', 'shard-000001': 'printed' };
  const sharedOf = ({ read, commandsOf }: Scene, id: string) => read(commandsOf(id)[0]?.process?.bundles[0]?.body).then(String);

  it('passes on its changes beside its stdout, and those with a taken path below their shard’s folder', () =>
    withScene(async (scene) => {
      await scene.submit(
        A,
        [
          { a: '1', log: 'a', same: 'x' },
          { b: '2', log: 'b', same: 'x', declared: 'other' },
        ],
        CHANGES,
      );
      await scene.submit(B, [{ declared: 'kept' }]);
      await scene.submit(C, [{}], { from: [A, B] });
      await scene.finish();
      const moved = { 'shard-000000.files/log': 'a', 'shard-000001.files/log': 'b', 'shard-000001.files/declared': 'other' };
      expect(await sharedOf(scene, C)).toBe(String(fileSetOf({ a: '1', b: '2', same: 'x', declared: 'kept', ...PRINTED, ...moved })));
    }));

  it('keeps its changes apart from those of another such source', () =>
    withScene(async (scene) => {
      await scene.submit(A, [{ log: 'a' }], CHANGES);
      await scene.submit(B, [{ log: 'b' }], CHANGES);
      await scene.submit(C, [{}], { from: [A, B] });
      await scene.finish();
      const moved = { 'shard-000000.files/step1/log': 'a', 'shard-000000.files/step2/log': 'b' };
      expect(await sharedOf(scene, C)).toBe(String(fileSetOf({ 'shard-000000': 'printed', ...moved })));
    }));

  it('gives shards only to its stdout if a pattern matches that, and otherwise to its changes', () =>
    withScene(async ({ submit, finish, commandsOf }) => {
      await submit(A, [{ 'a.up': '1' }, { 'b.up': '2' }], CHANGES);
      await submit(B, [], { from: [A], ...each('*') });
      await submit(C, [], { from: [A], ...each('*.up') });
      await finish();
      const files = [B, C].map((id) => commandsOf(id).map(({ process }) => process?.file?.path));
      expect(files).toEqual([Object.keys(PRINTED), ['a.up', 'b.up']]);
    }));

  it('has the current version of a file that it has changed after its own source', () =>
    withScene(async (scene) => {
      await scene.submit(A, [{ a: 'old', b: '1' }]);
      await scene.submit(B, [{ a: 'new' }], { ...CHANGES, from: [A] });
      await scene.submit(C, [{ c: '3' }], { from: [A, B] });
      await scene.finish();
      expect(await sharedOf(scene, C)).toBe(String(fileSetOf({ a: 'new', b: '1', 'shard-000000': PRINTED['shard-000000'] })));
    }));

  it('fails the later job if its files differ between the votes of a quorum', () =>
    withScene(async (scene) => {
      await scene.addDevice();
      await scene.submit(A, [{ a: '1' }, { b: '2', noise: '' }], { ...CHANGES, trust: { quorum: 2 } });
      await scene.submit(B, [{ c: '3' }], { from: [A] });
      await scene.finish();
      const reason = expect.stringMatching(/files of shard 1 of job step1 .* differ between the votes.*`outputs`/);
      expect(await scene.grid.store.findJob(B)).toMatchObject({ state: 'failed', reason });
    }));
});
