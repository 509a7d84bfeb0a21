import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';

import { describe, expect, it, onTestFinished } from 'vitest';

import { CAPTURE_INDEX, CAPTURED_ROOT, captureVariable, STAND_INS } from '#contract/environments/capture.ts';
import { comparedListing } from '#contract/environments/machine-paths.ts';
import { sha256Of } from '#runtime/files/file-platform.ts';
import { SecretFiles } from '#sdk/client/capture/secret-files.ts';
import { TrialObserver } from '#sdk/client/capture/trial-observer.ts';
import { UserDisk } from '#sdk/client/capture/user-disk.ts';
import { commandDriver, sandbox } from '#tests/support/command-driver.ts';
import { describeTree, writeTree } from '#tests/support/environments.ts';
import { writeLayer } from '#tests/support/run-command.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { shellRoot } from '#tests/support/shell-root.ts';

const envOf = (workdir: string, home = '/home/ana') => ({
  PATH: '/usr/bin:/bin',
  HOME: home,
  ...captureVariable({ workdir, home, user: 'ana', stackBytes: 2 ** 24 }),
});

describe.runIf(hasFullSandbox).each([true, false])('a captured command, with overlays: %s', (hasOverlays) => {
  const { folder, outputOf, reasonOf } = commandDriver(hasOverlays ? {} : { sandbox: { ...sandbox, overlays: undefined } });

  it.each(['/home/ana/a:b, c', '/tmp/x/p', '/work/app', '/work'])('has its user’s paths and may change its copies: %s', async (workdir) => {
    const root = shellRoot(folder, CAPTURED_ROOT, {
      '/home/ana/.rc': 'home\n',
      [`${workdir}/out`]: `-> ${path.relative(workdir, '/home/ana/.rc')}`,
    });
    const many = Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`many/${n}`, '']));
    const process = { env: envOf(workdir), layers: [writeLayer(folder, { own: 'project\n', ...many }), root] };
    const run =
      'read a <own; read b <out; read c </etc/group; echo "$(pwd -P) $a $b $c" ~ana $(ulimit -s); echo x >own; echo x >~/.rc; : >/tmp/t';
    for (let shard = 0; shard < 2; shard++)
      expect(await outputOf({ run, process })).toBe(`${workdir} project home root:x:0: /home/ana 16384\n`);
  });

  it('reaches nothing of its machine through links at the sandbox’s own paths', async () => {
    const outside = mkdtempSync(path.join(tmpdir(), 'corpgrid-outside-'));
    onTestFinished(() => rmSync(outside, { recursive: true }));
    const links = Object.fromEntries(['/etc', '/tmp', '/home', '/proc', '/corpgrid', '/up'].map((name) => [name, `-> ..${outside}`]));
    const before = readdirSync(folder);
    const process = { env: envOf('/home/ana/p'), layers: [shellRoot(folder, CAPTURED_ROOT, links)] };
    const run = `: >/tmp/a; : >/etc/a; : >/home/a; echo /up/* /corpgrid/stage/* /usr/bin/per? ${outside}*`;
    expect(await outputOf({ run, process })).toBe(`/up/* /corpgrid/stage/* /usr/bin/per? ${outside}*\n`);
    expect([readdirSync(outside), readdirSync(folder).length]).toEqual([[], before.length + 1]);
  });

  describe('and an index', () => {
    const H = '/home/ana';
    async function checked(run: string, isWatched = true) {
      const index = { complete: [`${H}/data`, `${H}/p`], importable: [], absent: [`${H}/none`], links: [[`${H}/link`, `${H}/data`]] };
      const standIns = { [`${STAND_INS}${H}/data/b`]: '', [`${STAND_INS}${H}/data/sub`]: null, [`${STAND_INS}${H}/p/.env`]: '' };
      const files = { [`${H}/data/a`]: 'sent\n', [`${H}/link`]: '-> data', [`${H}/lib/x`]: '#!/home/ana/perl' };
      const layers = [shellRoot(folder, CAPTURED_ROOT, files, { [CAPTURE_INDEX]: JSON.stringify(index), ...standIns })];
      const seen: string[] = [];
      const record = ({ observations }: { observations: string[][] }) =>
        void seen.push(
          ...observations
            .filter(([kind, subject]) => (subject.startsWith(H) && kind !== 'checked') || kind === 'incomplete')
            .map((each) => each.join(' ').replace(H, '~').trim()),
        );
      const output = await outputOf({ run: `${run}; true`, process: { env: envOf(`${H}/p`), layers, ...(isWatched && { record }) } });
      return [output, ...seen];
    }

    it.each([
      ['cd ~/data; echo * .[a-z]*; cd ../p; echo .[a-z]*; test -e ~/none/x', ['a b sub .[a-z]*\n.env\n']],
      ['read a < ~/link/b || read a < .env || echo refused', ['refused\n', 'unsent ~/data/b', 'unsent ~/p/.env']],
      ['echo own > ~/data/b; read a < ~/data/b; echo $a', ['own\n']],
      ['test -e ~/link/sub/x; true > ~/out/y', ['', 'missing ~/data/sub/x', 'missing ~/out']],
      ['true >> ~/log; true > ~/new', ['', 'created ~/log', 'replaced ~/new']],
      ['~/lib/x', ['', 'missing ~/perl']],
      ['echo ~/lib/*', [`${H}/lib/x\n`, `listing ~/lib ${sha256Of(comparedListing(`${H}/lib`, ['x']))}`]],
      [
        'n=0; while [ $((n += 1)) -le 5000 ]; do test -e ~/lib/$n; done',
        ['', `listing ~/lib ${sha256Of(comparedListing(`${H}/lib`, ['x']))}`],
      ],
    ])('reports what the user’s disk may answer differently: %s', async (run, expected) => {
      expect(await checked(run)).toEqual(expected);
    });

    it('gets no stand-ins if it is not watched', async () => {
      expect(await checked('cd ~/data; echo *', false)).toEqual(['a\n']);
    });
  });

  it('fails by its own fault without its files', async () => {
    expect(await reasonOf({ run: 'true', process: { env: envOf('/p') } })).toContain('needs its captured files');
  });
});

describe.runIf(hasFullSandbox)('a trial', async () => {
  const { folder, outputOf } = commandDriver();
  // A folder that is itself on an overlay, as in a container, cannot hold the changes of one.
  const isOnOverlay = (await sandbox.overlays?.problemIn(folder))?.startsWith('mounting an overlay') === true;

  it.runIf(!isOnOverlay)('changes no file of its user, and reaches neither a socket nor a secret', async () => {
    const home = realpathSync(mkdtempSync(path.join(tmpdir(), 'corpgrid-home-')));
    writeTree(home, {
      'p/kept': 'one\n',
      'p/gone': '',
      'p/alias': '-> ../.netrc',
      '.netrc': 'x',
      notes: `ghp_${'a1'.repeat(18)}`,
      data: 'two\n',
    });
    const before = describeTree(home);
    const server = createServer(() => expect.unreachable('the trial has connected')).listen(`${home}/socket`);
    onTestFinished(() => rmSync(home, { recursive: true }));
    await once(server, 'listening');
    const trial = new TrialObserver(new SecretFiles([], []), new UserDisk(`${home}/p`, home));
    const connect = `perl -e 'socket S, 1, 1, 0; print connect(S, pack "S a108", 1, "$ENV{HOME}/socket") ? "connected" : "refused"'`;
    const run = `echo new >>kept; rm gone; : >../made; ln -s ../notes own; cat kept ~/data alias own ~/notes 2>/dev/null; ${connect}`;
    const output = await outputOf({ run, process: { env: envOf(`${home}/p`, home), trial, record() {} } });
    await new Promise((resolve) => server.close(resolve));
    expect(output).toBe('one\nnew\ntwo\nrefused');
    expect([describeTree(home), existsSync(`${home}/made`), readFileSync(`${home}/p/kept`, 'utf8')]).toEqual([before, false, 'one\n']);
    expect(trial.findings).toMatchObject({
      files: expect.arrayContaining([`${home}/data`]),
      withheld: [`${home}/.netrc`, `${home}/notes`],
    });
  });
});
