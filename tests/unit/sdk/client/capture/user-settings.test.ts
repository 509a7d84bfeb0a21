import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync } from 'node:fs';
import { hostname } from 'node:os';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { environmentOf } from '#agent/drivers/process/environment.ts';
import { GENERATED_ETC } from '#agent/sandbox/process-tree.ts';
import { captureVariable } from '#contract/environments/capture.ts';
import { extractFileSet } from '#runtime/files/extract-file-set.ts';
import { findLocale } from '#runtime/os/locale-files.ts';
import { seededRandom } from '#runtime/simulation/random.ts';
import { deactivated, userSettings } from '#sdk/client/capture/user-settings.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { shellRoot } from '#tests/support/shell-root.ts';

type Variables = Record<string, string>;

const PROJECT = '/home/ana/p';
const TREE = { PATH: '/usr/bin:/bin', LANG: 'C.UTF-8', TZ: 'UTC', HOME: '/home/ana', PWD: PROJECT, TMPDIR: '/tmp' };

const settingsOf = (shell: Variables, job = {}) => userSettings(PROJECT, job, { HOME: '/home/ana', TZ: 'UTC', ...shell }, 'user');

function inShard(shell: Variables, { env = {}, environment, view = {}, tree = {} }: Record<string, object> = {}): Variables {
  const process = {
    env: { ...env, ...captureVariable({ ...settingsOf(shell, { env }).capture, ...view }) },
    cores: 1,
    environment,
    layers: [],
  };
  return environmentOf({ environment: { ...TREE, ...tree } }, { process, limits: { memoryMiB: 512 } }, undefined);
}

describe('the variables of a plain job', () => {
  it('rank between the sandbox’s defaults and the job’s own', () => {
    const shell = { A: '{shard}', B: 'user', C: 'user', PATH: `${PROJECT}/bin:/sbin`, OMP_NUM_THREADS: '64', TMPDIR: '/x', PWD: '/x' };
    const environment = { layout: 'prefix', variables: { B: 'built', C: 'built' } };
    const variables = inShard(shell, { env: { C: 'job' }, environment });
    const PATH = `/corpgrid/env/bin:${PROJECT}/bin:/sbin:/usr/bin:/bin`;
    expect(variables).toMatchObject({ A: '{shard}', B: 'built', C: 'job', PATH, OMP_NUM_THREADS: '1', TMPDIR: '/tmp', PWD: PROJECT });
    expect(variables).not.toHaveProperty('GRID_CAPTURE');
  });

  it('bring no path to another system, and no system path into an image', () => {
    const shell = { PATH: '/sbin', DATA: '/srv/d', JAVA_HOME: '/usr/lib/jvm', DRIVE: 'C:\\d', URL: 'https://a/b', MODEL: 'a/b' };
    const kept = (variables: Variables): string[] => Object.keys(shell).filter((name) => variables[name] === shell[name]);
    expect(kept(inShard(shell, { view: { platform: 'aix' } }))).toEqual(['URL', 'MODEL']);
    const inImage = inShard(shell, { environment: { layout: 'root', variables: { PATH: '/app' } } });
    expect([inImage['PATH'], kept(inImage)]).toEqual(['/app', ['DATA', 'DRIVE', 'URL', 'MODEL']]);
  });

  it('bring values that only resemble a path, and paths in the project, to another system', () => {
    const shell = { SEPARATOR: '\\t', ROUTE: '/api/v1', DATA: `${PROJECT}/data` };
    expect(inShard(shell, { view: { platform: 'aix' } })).toMatchObject(shell);
  });

  it('keep their URLs if the home folder is the root', () => {
    expect(inShard({ HOME: '/', URL: 'https://a.b/c' })).toMatchObject({ URL: 'https://a.b/c' });
  });

  it('include settings that have the name of a variable of the login', () => {
    const own = {
      TEMP: '0.7',
      WINDOW: '50',
      LINES: '100',
      WARP_SIZE: '32',
      OS: 'linux',
      MAIL: 'a@b.test',
      TERM: 'apple',
      HOSTNAME: 'db-7',
    };
    expect(inShard(own)).toMatchObject(own);
    const ofLogin = {
      TEMP: '/tmp/a',
      STY: '1.a',
      WINDOW: '0',
      MAIL: '/var/mail/a',
      DISPLAY: ':0',
      HOSTNAME: hostname(),
    };
    expect(Object.keys(inShard(ofLogin)).filter((name) => name in ofLogin)).toEqual([]);
    expect(['xterm-kitty', 'dumb'].map((TERM) => inShard({ TERM })['TERM'])).toEqual(['xterm-256color', 'dumb']);
  });

  it('follow the project and the home folder in a sandbox without mounts', () => {
    const tree = { PWD: '/s/work', HOME: '/s/tmp', TMPDIR: '/s/tmp' };
    expect(inShard({ PYTHONPATH: `${PROJECT}/src:/home/ana/lib`, PATH: `/tmp:${PROJECT}/bin` }, { tree })).toMatchObject({
      PYTHONPATH: '/s/work/src:/s/tmp/lib',
      PATH: '/s/work/bin:/usr/bin:/bin',
    });
  });

  it.each(['/tmp/', ''])('have no temporary folder of their own with TMPDIR="%s"', (TMPDIR) => {
    expect(settingsOf({ TMPDIR }).ownTmp).toBeUndefined();
  });

  it('include those that only start like the variables of a login or a scheduler', () => {
    const own = { SSH_LOG: 'auth.log', PAM_MATRIX: '250', SGE_ALPHA: '3', LSF_ORDER: '16' };
    expect(inShard(own)).toMatchObject(own);
  });

  it('are equal in another terminal, allocation or CI run', () => {
    const names = 'TMUX_PANE SSH_TTY WINDOWID ALACRITTY_LOG COLUMNS VSCODE_PID SLURM_JOB_ID MKL_NUM_THREADS GITHUB_RUN_ID'.split(' ');
    const [first, second] = ['1', '2'].map((id) => {
      const shell = { ...Object.fromEntries(names.map((name) => [name, id])), MAKEFLAGS: `--jobserver-auth=${id}` };
      return settingsOf({ ...shell, PATH: `/sbin:/gone/${id}:`.repeat(Number(id)) + '/bin' }, { cache: true });
    });
    expect(second).toEqual(first);
    expect(first.withheld).toEqual(['COLUMNS', 'GITHUB_RUN_ID']);
    expect(inShard({ GITHUB_RUN_ID: '1' })).toHaveProperty('GITHUB_RUN_ID');
  });

  it('lack the index of a scheduler’s array, which a script must not need', () => {
    expect(settingsOf({ SLURM_ARRAY_TASK_ID: '7', SLURM_JOB_ID: '1' }).withheld).toEqual(['SLURM_ARRAY_TASK_ID']);
  });

  it('may be more than `env` allows, and lose the largest if they do not fit', () => {
    const many = Object.fromEntries(Array.from({ length: 400 }, (_, n) => [`V${n}`, 'a']));
    const shell = { ...many, LARGE: '{'.repeat(15_000), MEDIUM: 'a '.repeat(20_000) };
    expect(settingsOf(shell).withheld).toEqual(['LARGE']);
    expect(inShard(shell)).toMatchObject({ ...many, MEDIUM: shell.MEDIUM });
  });

  it('lack the active environment that is built or switched off', () => {
    const shell = { VIRTUAL_ENV: '/v', CONDA_PREFIX: '/c', PATH: '/v/bin:/c/bin:/v2', CFLAGS: '-I/c/include' };
    expect(deactivated(shell, {}, undefined)).toEqual(shell);
    expect(deactivated(shell, {}, { replaces: '/v' })).toEqual({ CONDA_PREFIX: '/c', PATH: '/c/bin:/v2', CFLAGS: shell.CFLAGS });
    expect(deactivated(shell, {}, { replaces: '/c' })).toEqual({
      VIRTUAL_ENV: '/v',
      PATH: '/v/bin:/v2',
      CFLAGS: '-I/corpgrid/env/include',
    });
    expect(deactivated(shell, { environment: false }, undefined)).toEqual({ PATH: '/v2' });
  });
});

describe('values under an innocent name', () => {
  const random = seededRandom(1);
  const pick = (alphabet: string, length: number): string =>
    Array.from({ length }, () => alphabet[Math.floor(random() * alphabet.length)]).join('');
  const HEX = '0123456789abcdef';
  const LOWER = `${HEX}ghijklmnopqrstuvwxyz`;
  const MIXED = `${LOWER}ABCDEFGHIJKLMNOPQRSTUVWXYZ`;
  const isWithheld = (value: string): boolean => settingsOf({ THING: value }).withheld.length > 0;
  const many = (make: () => string): string[] => Array.from({ length: 100 }, make);

  it.each<[string, number, () => string]>([
    ['a known token', 100, () => `ghp_${pick(MIXED, 36)}`],
    ['a URL with a password', 100, () => `postgres://app:${pick(LOWER, 6)}@db/x`],
    ['a URL with a token', 100, () => `https://${pick(HEX, 32)}@errors.example.com/1`],
    ['a password', 100, () => `Pa${pick(MIXED, 8)}7!`],
    ['32 letters and digits', 99, () => pick(MIXED, 32)],
    ['an option with a token', 99, () => `-v --login=${pick(MIXED, 32)}`],
    ['base64', 96, () => pick(`${MIXED}+/`, 40)],
    ['one letter case', 96, () => pick(LOWER, 40)],
  ])('are withheld for %s', (_, percent, make) => {
    expect(many(make).filter(isWithheld).length).toBeGreaterThanOrEqual(percent);
  });

  it('are withheld if they are the passwords of tools', () => {
    const shell = { SSHPASS: 'example', SMTP_PW: 'example', CURL_ARGS: '-u ana:example', RUN_ARGS: '-u 1000:1000' };
    expect(settingsOf(shell).withheld).toEqual(['CURL_ARGS', 'SMTP_PW', 'SSHPASS']);
  });

  it('are sent if they are hashes, UUIDs, paths or settings', () => {
    const ordinary = [
      ...many(() => pick(HEX, 40)),
      ...many(() => `ubuntu@sha256:${pick(HEX, 64)}`),
      ...many(() => `run-${[8, 4, 4, 4, 12].map((length) => pick(HEX, length)).join('-')}`),
      ...many(() => `-O2 -L/nix/store/${pick(LOWER, 32)}-zlib/lib /tmp/tmp.${pick(MIXED, 10)}`),
      'meta-llama/Meta-Llama-3.1-8B-Instruct',
      'ResNet50V2WithFPN',
      'CC(=O)OC1=CC=CC=C1C(=O)O',
      'GCF_000001405.40_GRCh38.p14',
      '-XX:+UseG1GC -XX:MaxGCPauseMillis=200',
      'MKTAYIAKQRQISFVKSHFSRQ',
      'https://example.com/api/v2/getUserByID?x=1&Y=2',
      'Ana.Lee2@example.com',
      'S2A_MSIL2A_20170105T013442_N0204',
      'myDataSet2024v3Final',
      '%Y-%m-%dT%H',
      'C:\\Users\\ana\\X7fQ2kLp9ZrT4vWb',
    ];
    expect(ordinary.filter(isWithheld)).toEqual([]);
  });
});

const [OWN_LOCALE, TOKYO] = ['/usr/lib/locale/C.utf8', '/usr/share/zoneinfo/Asia/Tokyo'];

describe.runIf(hasFullSandbox && [OWN_LOCALE, TOKYO, '/usr/bin/localedef'].every(existsSync))('the user’s time zone and locale', () => {
  const { folder, outputOf } = commandDriver();
  const LOCPATH = path.join(folder, 'locales');
  cpSync(OWN_LOCALE, `${LOCPATH}/xx_XX.utf8`, { recursive: true });
  cpSync(TOKYO, `${folder}/zone`);

  async function processOf(shell: Variables): Promise<object> {
    const { capture, objects } = settingsOf(shell);
    const target = mkdtempSync(path.join(folder, 'sent-'));
    const settingFiles = { folder: target, entries: await extractFileSet(objects[0].open(), target), isOwn: false };
    return { env: captureVariable(capture), settingFiles };
  }

  it('are used on a machine that lacks them', async () => {
    const process = await processOf({ LOCPATH, LANG: 'xx_XX.UTF-8', TZ: `:${folder}/zone` });
    expect(await outputOf({ run: 'locale charmap 2>&1; echo $LANG; date -d @0 +%H', process })).toBe('UTF-8\nxx_XX.UTF-8\n09\n');
  });

  it('are where the C libraries of an image look', async () => {
    const etc = Object.fromEntries(GENERATED_ETC.map((name) => [`/etc/${name}`, '']));
    const environment = { folder: path.join(shellRoot(folder, 'image', etc).folder, 'image'), layout: 'root', variables: {} };
    const process = { ...(await processOf({ TZ: 'Asia/Tokyo' })), environment };
    expect(await outputOf({ run: 'test -r $TZDIR/$TZ && echo $TZDIR/$TZ', process })).toBe('/share/zoneinfo/Asia/Tokyo\n');
  });

  it('fall back to the locale of the user’s own programs, or without files to that of the sandbox', () => {
    expect(inShard({ LANG: 'xx_XX.UTF-8' })['LANG']).toBe('C');
    expect(inShard({}, { view: { platform: 'darwin', variables: [['LANG', 'xx_XX.UTF-8']] } })['LANG']).toBe('C.UTF-8');
  });

  it('are found in the archive of locales', () => {
    mkdirSync(`${folder}/root/usr/lib/locale`, { recursive: true });
    execFileSync('localedef', ['--prefix', `${folder}/root`, '--add-to-archive', `${LOCPATH}/xx_XX.utf8`]);
    const files = findLocale('xx_XX.UTF-8', `${folder}/root`)?.() ?? [];
    expect(files.filter(([name, bytes]) => bytes.equals(readFileSync(`${OWN_LOCALE}/${name}`)))).toHaveLength(12);
    expect(findLocale('yy_YY.UTF-8', `${folder}/root`)).toBeUndefined();
  });
});
