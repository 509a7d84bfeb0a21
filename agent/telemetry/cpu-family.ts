import { cpus } from 'node:os';

import { readKernelFile } from '#runtime/os/processes.ts';

/** The maximum length of the reported name. */
const MAX_NAME = 120;

/** The processor's family, which identifies machines that compute identically; undefined if the system does not report it. */
export function readCpuFamily(platform: NodeJS.Platform): string | undefined {
  const name =
    platform === 'linux' ? linuxFamily(readKernelFile('/proc/cpuinfo')) : platform === 'win32' ? windowsFamily(process.env) : undefined;
  // On a Mac the model is the family. Elsewhere it is more specific than needed, but better than nothing.
  return (name ?? cpus()[0]?.model.trim())?.slice(0, MAX_NAME) || undefined;
}

/** x86: vendor, family and model, regardless of clock speed and brand name. ARM: implementer and part. */
export function linuxFamily(cpuinfo: string): string | undefined {
  const field = (name: string): string | undefined => new RegExp(`^${name}\\s*: (.+)$`, 'm').exec(cpuinfo)?.[1]?.trim();
  const x86 = [field('vendor_id'), field('cpu family'), field('model')];
  if (x86.every((part) => part !== undefined)) return `${x86[0]} family ${x86[1]} model ${x86[2]}`;
  const arm = [field('CPU implementer'), field('CPU part')];
  return arm.every((part) => part !== undefined) ? `ARM implementer ${arm[0]} part ${arm[1]}` : undefined;
}

/** Parses `Intel64 Family 6 Model 143 Stepping 8, GenuineIntel` into the same form as on Linux. */
export function windowsFamily({ PROCESSOR_IDENTIFIER: text = '' }: NodeJS.ProcessEnv): string | undefined {
  const [, family, model, vendor] = /Family (\d+) Model (\d+) Stepping \d+, (\w+)/.exec(text) ?? [];
  return vendor === undefined ? undefined : `${vendor} family ${family} model ${model}`;
}
