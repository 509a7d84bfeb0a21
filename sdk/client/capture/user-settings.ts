import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { homedir, hostname, userInfo } from 'node:os';
import path from 'node:path';

import { ENVIRONMENT_PATH } from '#contract/environments/built-environment.ts';
import { Capture, MIN_STACK_BYTES, namesOuterPath, PROJECT_SCOPE } from '#contract/environments/capture.ts';
import type { FileWork } from '#contract/jobs/job-file.ts';
import { VariableName } from '#contract/jobs/process-fields.ts';
import { GridError, ifPossible } from '#runtime/errors.ts';
import { CACHE_FOLDER, ROOT } from '#runtime/programs/locations.js';
import { isSecretVariable } from '#runtime/secrets/looks-secret.ts';
import { sharedPattern } from '#runtime/secrets/patterns.ts';

import { searchedFolders, type Variables } from '../installed/locate-program.ts';
import type { PackedEnvironment } from '../pack/environment/packed-environment.ts';
import { repositoryOf } from '../pack/git-ignore.ts';
import type { PackedObject } from '../pack/packed-object.ts';
import { zoneAndLocale } from './zone-and-locale.ts';

/** The settings of the user's process that the shards of a job get. */

const anyOf = (...patterns: RegExp[]): RegExp => new RegExp(patterns.map(({ source }) => `^(${source})$`).join('|'));

const OF_THIS_MACHINE = sharedPattern('machineVariable');
const OF_THIS_MACHINE_BY_VALUE = sharedPattern('machineAssignment');
/** These differ in each terminal, or in each run of a CI service, so they would defeat `cache`. */
const OF_THIS_RUN = anyOf(
  /COLUMNS|LINES/,
  /(GITHUB|RUNNER|ACTIONS|CI|GITLAB|BUILDKITE|JENKINS|HUDSON|CIRCLE|TRAVIS)_\w+|RUN_\w+_URL|BUILD_(ID|NUMBER|TAG|URL|DISPLAY_NAME)|EXECUTOR_NUMBER|GIT_\w*COMMIT/,
);
/** Like all variables of schedulers, the index of an array is not sent. But a script that reads it cannot do without it. */
const ARRAY_INDEX = anyOf(/SLURM_ARRAY_TASK_ID|PBS_ARRAY(ID|_INDEX)|SGE_TASK_ID|LSB_JOBINDEX/);
/** Programs load these files at their start, but need them only with a network. */
const AUTHORITIES = anyOf(/\w*SSL_CERT_(FILE|DIR)|\w+_CA_(BUNDLE|CERTS)/);
const ACTIVATION = anyOf(/VIRTUAL_ENV_PROMPT|_?CONDA_(DEFAULT_ENV|SHLVL|PROMPT_MODIFIER|BACKUP_\w+|PYTHON_SYSCONFIGDATA_NAME)/);
/** A folder of the PATH that only this terminal has. */
const EDITOR_FOLDER = /\/(remote-cli|debugCommand|noConfigScripts|deactivate\/\w+)$/;

/** The variables of a `Capture` share one value of the job's `env`. */
const MAX_SHARED_BYTES = 100_000;

export interface UserSettings {
  readonly capture: Capture;
  /** For the job's `env`. With a scope there are none, because `capture` has them all. */
  readonly variables: Readonly<Record<string, string>>;
  /** The objects that `capture` names. */
  readonly objects: readonly PackedObject[];
  /** The names of the variables that a command may need, but that its shards do not get. */
  readonly withheld: readonly string[];
  /** As in `JobOrigin`. */
  readonly ownTmp?: string | undefined;
  /** The names of the variables that are not sent, by the reason. */
  readonly leftOut: ReadonlyMap<string, readonly string[]>;
}

type Variable = [name: string, value: string];

function stackBytes(): number | null {
  const [, soft] = /^Max stack size +(\S+)/m.exec(ifPossible(() => readFileSync('/proc/self/limits', 'utf8')) ?? '') ?? [];
  if (soft === undefined) return PROJECT_SCOPE.stackBytes;
  return soft === 'unlimited' ? null : Math.max(Number(soft), MIN_STACK_BYTES);
}

/** A plain job gets the default for each value that no sandbox can have, such as a path of Windows. */
function placeOf(workdir: string, entered: string, home: string, scope: Capture['scope']): Capture {
  const [, umask] = /^Umask:\s+(\d+)/m.exec(ifPossible(() => readFileSync('/proc/self/status', 'utf8')) ?? '') ?? [];
  const user = Capture.shape.user.safeParse(ifPossible(() => userInfo().username)).data ?? PROJECT_SCOPE.user;
  const place = {
    workdir: Capture.shape.workdir.safeParse(workdir).data ?? PROJECT_SCOPE.workdir,
    user,
    home: Capture.shape.home.safeParse(home).data ?? PROJECT_SCOPE.home,
    stackBytes: stackBytes(),
    ...(umask !== undefined && umask !== '0022' && { umask: Number.parseInt(umask, 8) }),
    ...(entered !== workdir &&
      ifPossible(() => realpathSync(entered)) === workdir && { enteredPath: Capture.shape.enteredPath.safeParse(entered).data }),
  };
  if (scope !== undefined) return { scope, platform: process.platform, ...place };
  if (place.workdir === workdir && place.home === home) return place;
  throw new GridError('BAD_SPEC', `a shard cannot work in ${workdir} with the home folder ${home}`, {
    fix: 'start the job from a folder outside /run, /dev, /proc and /sys, and set HOME to an absolute path',
  });
}

/** Equal in all terminals of a user. A shard would search the folders that do not exist for every program. */
function pathOf(local: Variables, workdir: string): string {
  const folders = searchedFolders(local)
    .filter((folder) => folder !== path.join(ROOT, 'node_modules/.bin') && !EDITOR_FOLDER.test(folder))
    .filter((folder) => !path.isAbsolute(folder) || folder.startsWith(workdir) || existsSync(folder))
    .map((folder) => (folder.includes('fnm_multishells') ? realpathSync(folder) : folder));
  return [...new Set(folders)].join(path.delimiter);
}

/** The shell's variables without the active environments that the job's own `environment` replaces or switches off. A path in one that is built leads to the built one. */
export function deactivated(local: Variables, job: FileWork, environment?: PackedEnvironment): Variables {
  if (environment === undefined && job.environment !== false) return local;
  const built = environment?.replaces;
  const prefixes = (built === undefined ? [local['VIRTUAL_ENV'], local['CONDA_PREFIX']] : [built]).flatMap((prefix) => prefix || []);
  const isInside = (entry: string): boolean => prefixes.some((prefix) => (entry + path.sep).includes(prefix + path.sep));
  const kept = Object.entries(local).flatMap(([name, value = '']): Variable[] => {
    const isMoved = built !== undefined && path.sep === '/' && !/^(PATH|VIRTUAL_ENV|CONDA_PREFIX)$/.test(name);
    const entries = value.split(path.delimiter).flatMap((entry) => {
      if (isMoved) return `${entry}/`.replaceAll(`${built}/`, `${ENVIRONMENT_PATH}/`).slice(0, -1);
      return isInside(entry) ? [] : entry;
    });
    return entries.length === 0 || ACTIVATION.test(name) ? [] : [[name.replace(/^Path$/, 'PATH'), entries.join(path.delimiter)]];
  });
  return Object.fromEntries(kept);
}

/** `tput` fails without a type. All terminals get one that every machine knows, so that `cache` survives a new one. */
function terminalType(local: string | undefined, env: Variables): Variable[] {
  if ('TERM' in env || !OF_THIS_MACHINE_BY_VALUE.test(`TERM=${local}`)) return [];
  return [['TERM', local === 'dumb' ? local : 'xterm-256color']];
}

/** In a sandbox the project is a file system of its own, at whose top git would stop its search for the repository. */
function gitDiscovery(workdir: string, local: Variables): Variable[] {
  const name = 'GIT_DISCOVERY_ACROSS_FILESYSTEM';
  const top = name in local ? null : repositoryOf(path.dirname(workdir));
  return top !== null && statSync(top).dev === statSync(workdir).dev ? [[name, '1']] : [];
}

/** The names of the largest variables, without which the others fit into `MAX_SHARED_BYTES`. */
function tooLargeOf(variables: readonly Variable[]): string[] {
  const sizes = variables.map((each) => ({ name: each[0], bytes: Buffer.byteLength(JSON.stringify(each).replaceAll('{', '\\u007b')) }));
  let total = 0;
  return sizes.sort((a, b) => a.bytes - b.bytes).flatMap(({ name, bytes }) => ((total += bytes) > MAX_SHARED_BYTES ? name : []));
}

/**
 * How the shards of a job start. Without a `scope`, the job is captured.
 *
 * @throws GridError BAD_SPEC if a captured job has a working directory that no sandbox can have
 */
export function userSettings(workdir: string, job: FileWork, local: Variables, scope?: Capture['scope']): UserSettings {
  if (scope === 'project') return { capture: PROJECT_SCOPE, variables: {}, objects: [], withheld: [], leftOut: new Map() };
  const { env = {}, secrets = [], network } = job;
  const home = local['HOME'] ?? homedir();
  const place = placeOf(workdir, local['PWD'] ?? workdir, home, scope);
  const isOwn = (name: string, value: string): boolean =>
    OF_THIS_MACHINE.test(name) ||
    OF_THIS_MACHINE_BY_VALUE.test(`${name}=${value}`) ||
    (name === 'HOSTNAME' && value === hostname()) ||
    (name === 'WINDOW' && 'STY' in local) ||
    (name === 'MAKEFLAGS' && /-j/.test(value)) ||
    (network === undefined && AUTHORITIES.test(name)) ||
    name in env ||
    secrets.includes(name) ||
    (name.startsWith('OPENAI_') && network?.grid === true) ||
    (name === 'NODE_COMPILE_CACHE' && [ROOT, CACHE_FOLDER].some((folder) => value.startsWith(folder)));
  const { variables: replaced, files } = scope === undefined ? {} : zoneAndLocale({ ...local, ...env });
  const given = Object.entries({ ...local, ...replaced, PATH: pathOf(local, workdir), HOME: scope === undefined ? home : undefined })
    .flatMap(([name, value]): Variable[] => (value === undefined || isOwn(name, value) ? [] : [[name, value]]))
    .concat(terminalType(local['TERM'], env), gitDiscovery(workdir, { ...local, ...env }))
    .sort(([a], [b]) => (a < b ? -1 : 1));
  const secret = given.flatMap(([name, value]) => (isSecretVariable(name, value) ? name : []));
  const changing = given.flatMap(([name]) => (job.cache === true && OF_THIS_RUN.test(name) ? name : []));
  const sent = given.filter(([name]) => !secret.includes(name) && !changing.includes(name));
  // In `env`, braces would be a placeholder.
  const isInEnv = ([name, value]: Variable): boolean =>
    scope === undefined && VariableName.safeParse(name).success && !/\{\w+\}/.test(value);
  const tooLarge = tooLargeOf(sent.filter((each) => !isInEnv(each)));
  const shared = sent.filter((each) => !isInEnv(each) && !tooLarge.includes(each[0]));
  // Only Linux machines check a shard, and they drop the paths of another system.
  const foreign =
    process.platform === 'linux' ? [] : shared.filter(([name, value]) => !/^(PATH|SHELL)$/.test(name) && namesOuterPath(value, place));
  const indexes = Object.keys(local).filter((name) => ARRAY_INDEX.test(name) && !(name in env));
  const { TMPDIR = '' } = local;
  const ownTmp = /^(\/tmp\/*)?$/.test(TMPDIR) || 'TMPDIR' in env ? undefined : TMPDIR;
  const reasons = [
    ['looks secret; --secret gives a job one', secret],
    ['differs in each run, which would defeat the cache; --env sends it', changing],
    ['is too large; define it in the script', tooLarge],
    ['names a folder of this machine; shards use /tmp', ownTmp === undefined ? [] : ['TMPDIR']],
  ] as const;
  return {
    objects: files === undefined ? [] : [files],
    capture: {
      ...place,
      ...(files && { settingFiles: [files.ref.sha256, files.ref.size] }),
      ...(shared.length > 0 && { variables: shared }),
    },
    variables: Object.fromEntries(sent.filter(isInEnv)),
    withheld: [...new Set([...secret, ...changing, ...tooLarge, ...indexes, ...foreign.map(([name]) => name)])],
    ownTmp,
    leftOut: new Map(reasons.filter(([, names]) => names.length > 0)),
  };
}
