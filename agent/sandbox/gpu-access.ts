import { readdirSync } from 'node:fs';
import path from 'node:path';

import type { GpuAccess } from './sandbox.ts';

/** Device files of the vendors' GPU drivers. */
const DEVICES = /^(nvidia(\d+|ctl|-uvm|-uvm-tools|-modeset)|kfd|dxg)$/;
/** Environment variables that the operator may have set for a GPU driver's library. */
const SETTINGS = ['VK_DRIVER_FILES', 'VK_ICD_FILENAMES', 'LD_LIBRARY_PATH', 'CORPGRID_SOFTWARE_GPU'];

/** The device files and variables that a sandboxed process needs to use this machine's GPUs. */
export function gpuAccess(environment: Readonly<Record<string, string | undefined>> = process.env): GpuAccess {
  const devices = process.platform === 'linux' ? [...inFolder('/dev', DEVICES), ...inFolder('/dev/dri', /^renderD\d+$/)] : [];
  const settings = SETTINGS.flatMap((name) => (environment[name] === undefined ? [] : [[name, environment[name]] as const]));
  return { devices, environment: Object.fromEntries(settings) };
}

function inFolder(folder: string, name: RegExp): string[] {
  try {
    return readdirSync(folder).flatMap((each) => (name.test(each) ? [path.join(folder, each)] : []));
  } catch {
    // The folder is missing, or a security policy forbids listing it. A driver's trial run reports that no GPU answers.
    return [];
  }
}
