import { type FileHandle, open } from 'node:fs/promises';
import { homedir, hostname, userInfo, version } from 'node:os';
import path from 'node:path';

import { ENGINES, isEngineInstalled } from '#agent/engines/engines.ts';
import type { FoundGpu } from '#agent/telemetry/gpus/found-gpu.ts';
import { GROUP_KILL } from '#agent/telemetry/group-kill.ts';
import { GridError, ifPossible, messageOf } from '#runtime/errors.ts';
import { glibcVersion } from '#runtime/os/node-libraries.ts';
import { readKernelFile } from '#runtime/os/processes.ts';

import type { Finding } from './finding.ts';

/** The file of `corpgrid doctor --report`. */

/** These kernel settings decide which sandbox works. */
const KERNEL_SETTINGS = [
  '/proc/self/attr/current',
  '/proc/sys/kernel/apparmor_restrict_unprivileged_userns',
  '/proc/sys/kernel/unprivileged_userns_clone',
  '/proc/sys/kernel/yama/ptrace_scope',
  '/proc/sys/user/max_user_namespaces',
  '/sys/fs/cgroup/cgroup.controllers',
  '/sys/kernel/security/lsm',
];
/** The report lists the names of these variables, but not their values. */
const RELEVANT_VARIABLE = /^(?:CORPGRID|CUDA|NVIDIA|ROCR|HIP|ZE|GGML|VK|LD|WSL)_|^SLURM_JOB_ID$|^KUBERNETES_SERVICE_HOST$|_PROXY$/i;
const SECRET_VARIABLE = /KEY|TOKEN|SECRET|PASSWORD/i;
const MIN_SECRET_LENGTH = 8;

/** @throws GridError BAD_CONFIGURATION, as for the user of a system package's service, who cannot write to the caller's folder */
export function openReport(file: string): Promise<FileHandle> {
  return open(path.resolve(file), 'w').catch((error: unknown) => {
    throw new GridError('BAD_CONFIGURATION', `the report cannot be written: ${messageOf(error)}`, {
      path: '--report',
      fix: 'choose another file, or use `--report - > report.json`',
    });
  });
}

/** The findings, and the facts about the machine that may explain them. */
export function bugReport(findings: readonly Finding[], gpus: readonly FoundGpu[]): { findings: Finding[]; machine: object } {
  const settings = KERNEL_SETTINGS.map((file) => [file, anonymize(readKernelFile(file).replace('\0', '').trim()) || undefined] as const);
  return {
    findings: findings.map(({ detail, fix, ...rest }) => ({ ...rest, detail: anonymize(detail), ...(fix && { fix: anonymize(fix) }) })),
    machine: {
      system: /^PRETTY_NAME="?([^"\n]*)/m.exec(readKernelFile('/etc/os-release'))?.[1] ?? version(),
      glibc: glibcVersion(),
      isRoot: process.getuid?.() === 0,
      kernel: Object.fromEntries(settings),
      restrictions: readKernelFile('/proc/self/status').match(/^(?:Seccomp|NoNewPrivs|CapEff):.*/gm),
      mountsOverProc: readKernelFile('/proc/self/mounts').match(/(?<= )\/proc\/\S+/g),
      memoryMarginBytes: GROUP_KILL?.marginBytes,
      gpus: gpus.map((gpu) => ({ ...gpu, uuid: undefined, migInstances: gpu.migInstances?.length })),
      engines: ENGINES.filter(isEngineInstalled),
      variables: Object.keys(process.env).filter((name) => RELEVANT_VARIABLE.test(name)),
    },
  };
}

/** Removes secrets, and the names of users and of this machine, from a text that may quote any program. */
export function anonymize(text: string, environment = process.env): string {
  let result = text;
  for (const [name, value = ''] of Object.entries(environment))
    if (SECRET_VARIABLE.test(name) && value.length >= MIN_SECRET_LENGTH) result = result.replaceAll(value, `<${name}>`);
  if (homedir().length > 1) result = result.replaceAll(homedir(), '~');
  result = result
    .replaceAll(/(?<=:\/\/)[^/\s]+@/g, '')
    .replaceAll(/(?<=\/(?:home|Users)\/)[^/\s]+|(?<=\\Users\\)[^\\\n]+/g, '<name>')
    .replaceAll(/(?<=\b(?:GPU|MIG)-)[\da-f-]{36}/g, '<id>');
  const users = [ifPossible(() => userInfo().username), environment['USER'], environment['SUDO_USER'], environment['USERDOMAIN']];
  for (const name of [hostname(), hostname().split('.')[0], ...users]) {
    if (!name || name === 'root') continue;
    const escaped = name.replaceAll(/\W/g, String.raw`\$&`);
    result = result.replaceAll(new RegExp(`(?<![a-z\\d])${escaped}(?![a-z\\d])`, 'gi'), '<name>');
  }
  return result;
}
