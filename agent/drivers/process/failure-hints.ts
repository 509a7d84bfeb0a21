import { closeSync, existsSync, openSync, readSync } from 'node:fs';
import { constants } from 'node:os';
import path from 'node:path';

import type { CommandExit } from '#agent/sandbox/process-tree.ts';
import type { Sandbox } from '#agent/sandbox/sandbox.ts';
import { CRLF_PROBLEM, interpreterOf, SCRIPT_START_BYTES, startProblem, USER_FOLDERS } from '#contract/jobs/script-start.ts';

import type { PreparedProcess } from '../driver.ts';
import { oneLine } from '../one-line.ts';

/** Recognises the failures that come from the difference between a sandbox and the user's own shell, and names their cause. */

export type HintContext = Partial<Pick<PreparedProcess, 'layers' | 'network' | 'environment'>> & Pick<Sandbox, 'own'>;

const SHELL_ONLY = "it is a command of the shell, so write the job's command as bash -c '…'";
const NO_SCHEDULER = 'the grid has no Slurm: start the program directly, and reserve cores with --cpus';
const NO_ACTIVATION = 'name the packages with --conda or --pip instead; the job starts with its environment active';
const NO_MOUNTS = 'the sandbox grade "own" has no /work and no /corpgrid: use relative paths, and $CONDA_PREFIX for the environment';
const ONLY_64_BITS = 'the sandbox cannot run 32-bit programs: use a 64-bit build';
/** Programs whose installation on the machines would not help. */
const ADVICE_BY_COMMAND: ReadonlyMap<string, string> = new Map([
  ['source', 'sh has no such command: write . instead, or use bash -c'],
  ['cd', SHELL_ONLY],
  ['export', 'set variables with --env'],
  ['module', `the sandbox has no environment modules: ${NO_ACTIVATION}`],
  ['conda', NO_ACTIVATION],
  ['srun', NO_SCHEDULER],
  ['sbatch', NO_SCHEDULER],
]);

/** Why the command of this name was not found or not started, or null if it is simply not installed. */
export function commandProblem(command: string, { layers = [], environment, own }: HintContext): string | null {
  if (own !== undefined && /^\/(work|corpgrid)\//.test(command)) return NO_MOUNTS;
  if (command.includes('\\') && process.platform !== 'win32') return 'this system separates folders with /, not with a backslash';
  const name = path.posix.normalize(command).replace(/^\/work\//, '');
  for (const { folder, entries } of layers.toReversed()) {
    const entry = entries.find((each) => each.path === name || each.path.startsWith(`${name}/`));
    if (entry === undefined) continue;
    if (entry.path !== name || entry.type === 'folder') return command.includes('/') ? 'it is a folder' : null;
    if (entry.type !== 'file') return null;
    if (!command.includes('/')) return `the working directory is not on the PATH, so write ./${name}`;
    const start = readFileStart(path.join(folder, name));
    if (start.startsWith('\x7fELF\x01')) return ONLY_64_BITS;
    const problem = startProblem(start, entry.executable);
    if (problem !== null) return `it ${problem}`;
    const interpreter = interpreterOf(start);
    if (interpreter === undefined || interpreter === '/usr/bin/env') return null;
    return `the interpreter in its first line, ${oneLine(interpreter, 200)}, cannot be started in the sandbox: write #!/usr/bin/env and the name of a program that the job has`;
  }
  if (command === 'python' && environment === undefined) return 'write python3, or give the job a Python with --conda python';
  return ADVICE_BY_COMMAND.get(command) ?? null;
}

function readFileStart(location: string): string {
  const start = Buffer.alloc(SCRIPT_START_BYTES);
  try {
    const file = openSync(location, 'r');
    try {
      return start.toString('latin1', 0, readSync(file, start));
    } finally {
      closeSync(file);
    }
  } catch {
    return '';
  }
}

/** How shells and `env` show a carriage return in a word. Progress bars write bare ones too, but not before these texts. */
const CARRIAGE_RETURN =
  /(\r|\\r['’]?|\^M): (command not found|not found|No such file|bad interpreter|invalid option)|(Illegal option|invalid option[^\n]{0,3}) -\r|unexpected token `[^\n]{0,20}(\r|\\r)'|: -\r: invalid/;
/** The words with which dash and Bash report a command that they could not start. */
const NOT_STARTED =
  /: ([^\s:]+): (?:command not found|not found|No such file or directory|Permission denied|cannot execute[^\n]*|[^\s:]+: bad interpreter[^\n]*)\s*$/;
const NETWORK_ERROR =
  /Name or service not known|Temporary failure (in name resolution|resolving)|(Could not|Couldn't|unable to|Failed to) resolve (host|')|getaddrinfo (ENOTFOUND|EAI_AGAIN)|UnknownHostException|Network is unreachable|dial tcp: lookup|failed to lookup address|nodename nor servname|couldn't connect to 'https?:/i;
const HOST =
  /(?:host='|translate host name "|resolve host(?:name| address)?:? ['‘]?|ENOTFOUND |EAI_AGAIN |UnknownHostException: |tcp: lookup |connect to 'https:\/\/)([a-z\d-]{1,63}(?:\.[a-z\d-]{1,63}){1,8})/i;
const NO_PACKAGE = /ModuleNotFoundError: No module named|there is no package called/;
const GHOSTSCRIPT_PROFILE = '/etc/apparmor.d/gs';
const PRIVATE_PATH = new RegExp(`['" ](${USER_FOLDERS})/`);
/** Only the last lines count, because a program may have recovered from an earlier error. */
const LAST_LINES = 12;

/**
 * Failures specific to the sandbox grade `own`, which has no namespaces. Each row has the patterns of an error and of a path on the same
 * line, and the cause. The path patterns exclude the job's own folders, which may be below these paths.
 */
const OWN_GRADE_LIMITS = [
  [
    /Permission denied|EACCES/i,
    /(^|['"‘ ])\/etc\/|\b(tmpfile|openpty|pseudo-terminal)\b/,
    'the sandbox grade "own" closes most of /etc, terminals, and /tmp, which tmpfile() uses: `corpgrid doctor` says how to get the full sandbox',
  ],
  [
    /Permission denied|EACCES/i,
    /(^|['"‘ ])(\/var)?\/tmp\b(?!\S*sandbox-|\/\w{4}\/env)/,
    'the sandbox grade "own" closes /tmp: write to $TMPDIR instead',
  ],
  [/Permission denied|No such file|nonexistent|can't cd|not found/i, /(^|['"‘ ])\/(work|corpgrid)\b(?!\S*sandbox-)/, NO_MOUNTS],
  [
    /(Address|Protocol) family (not supported|unavailable)|EAFNOSUPPORT|creation of server socket failed/i,
    /^/,
    'the sandbox grade "own" has no TCP or UDP, not even on localhost: use pipes or unix sockets',
  ],
] as const;

/** The limit of the grade `own` that a program's stderr points to. A program that has succeeded may have passed over a closed file in /etc. */
export function ownLimitIn(stderr: string, hasSucceeded = false): string | undefined {
  const lines = stderr.split('\n').filter((line) => !(hasSucceeded && line.includes('/etc/')));
  return OWN_GRADE_LIMITS.find(([error, file]) => lines.some((line) => error.test(line) && file.test(line)))?.[2];
}

/** The seccomp filter kills a process only for a system call of another architecture. Its parent may report that, and carry on. */
export function architectureLimitIn({ code, signal }: CommandExit, stderr: string): string | undefined {
  const wasKilled = signal === 'SIGSYS' || code === 128 + constants.signals.SIGSYS || /Bad system call|Signals\.SIGSYS/.test(stderr);
  return wasKilled && process.platform === 'linux' ? `SIGSYS usually means a 32-bit system call, and ${ONLY_64_BITS}` : undefined;
}

/** The cause that a program's exit code and stderr point to, or null. */
export function causeOf(code: number | null, stderr: string, context: HintContext, exists = existsSync): string | null {
  const lines = stderr.trimEnd().split('\n').slice(-LAST_LINES);
  const text = `${lines.join('\n')}${stderr.includes('\r\n') ? '\r' : ''}`;
  const last = lines.slice(-3).join('\n');
  if (CARRIAGE_RETURN.test(text)) return `a script ${CRLF_PROBLEM}`;
  const command = code === 126 || code === 127 ? NOT_STARTED.exec(last)?.[1] : undefined;
  const problem = command === undefined ? null : commandProblem(command, context);
  if (problem !== null) return `${JSON.stringify(command)} cannot be started: ${problem}`;
  const ownLimit = context.own && ownLimitIn(stderr);
  if (ownLimit !== undefined) return ownLimit;
  if (NETWORK_ERROR.test(text)) return networkCause(text, context);
  if (/\bsudo: |are you root\?|must be (run as )?root/i.test(last))
    return 'a job never runs as root: name the software that it needs with --conda, --pip or --image';
  if (/Read-only file system/i.test(last))
    return 'a job can write only to its working directory and /tmp, and not to the files of --mount or its environment';
  // Ghostscript names the error on stdout, so only its last line is known here.
  if (/Ghostscript [\d.]+: (Unrecoverable error|\*+ Could not open)/.test(text) && exists(GHOSTSCRIPT_PROFILE))
    return 'AppArmor on this machine may keep /usr/bin/gs from opening files in the working directory: give the job its own with --conda ghostscript';
  if (NO_PACKAGE.test(last))
    return 'the job lacks a package: name it with --pip or --conda, or with --pip . if it is your own project. A module that is a file of yours needs --input';
  if (context.own?.protectsFiles === true && /^(?=.*Permission denied).*['"‘ ]\/etc\//im.test(last))
    return 'the sandbox grade "own" closes most of /etc: tell the program to skip that file, or send a copy with --input';
  const folder = /No such file|Permission denied/i.test(last) ? PRIVATE_PATH.exec(last)?.[1] : undefined;
  return folder === undefined ? null : `the sandbox does not have your ${folder}, only the job’s files`;
}

function networkCause(stderr: string, { network, own }: HintContext): string {
  if (own !== undefined) return 'the job has no network in the sandbox grade "own": send the data with --input';
  const host = HOST.exec(stderr)?.[1] ?? 'HOST';
  if (network?.hosts?.length) return `the job reaches only ${network.hosts.join(', ')}: allow another host with --allow-host ${host}:PORT`;
  if (network !== undefined) return 'the job reaches hosts only through the proxy in HTTPS_PROXY, which this program did not use';
  return `the job has no network: allow a host with --allow-host ${host}, or send the data with --input`;
}
