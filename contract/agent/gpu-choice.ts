import type { JobSpec } from '../jobs/job-spec.ts';
import { MIB } from '../primitives.ts';
import type { Gpu } from './link/hello.ts';

/** Which of the GPUs that an agent reports are of the type and size that a job asks for. */

export interface GpuTraits {
  /** The vendor and the name, without case, spaces and punctuation. */
  readonly searchText: string;
  readonly nominalMiB: number;
  /** A display chip. Apple silicon and NVIDIA's GB10 also use main memory, but count as cards. */
  readonly isIntegrated: boolean;
  readonly offered: 'always' | 'onRequest' | 'never';
}

export interface GpuChoice {
  /** A part of `GpuTraits.searchText`; empty for any. */
  readonly searchText: string;
  readonly minMemoryMiB: number;
  readonly integrated: 'required' | 'allowed' | 'refused';
}

export const INTEGRATED_ON_REQUEST = 'commands get an integrated GPU only with `--gpu-type integrated`';

/** Only letters and digits, and a space between two numbers. */
function searchTextOf(name: string): string {
  const words = name.toLowerCase().replaceAll(/(?:\((?:r|tm)\)|[^a-z\d])+/g, ' ');
  return words.replaceAll(/(?<!\d) | (?!\d)/g, '');
}

/** A number must match to its end: an A1000 is no A100. */
function hasPart(name: string, part: string): boolean {
  return /\d$/.test(part) ? new RegExp(`${part}(?!\\d)`).test(name) : name.includes(part);
}

/** Error correction and firmware take up to 8% of a card whose size is a multiple of 4 GiB: an L4 of 24 GiB reports 22.5. */
function nominalMiBOf(memoryBytes: number): number {
  const gib = memoryBytes / MIB / 1024;
  const multiple = 4 * Math.ceil(Math.round(gib) / 4);
  return Math.floor(1024 * Math.max(gib, gib >= 0.92 * multiple ? multiple : Math.floor(gib + 0.25)));
}

export function gpuTraitsOf({ name, backend, memoryBytes, unified, withheld, onRequest }: Gpu): GpuTraits {
  const vendor = backend === 'cuda' ? 'nvidia' : /radeon/i.test(name) ? 'amd' : '';
  return {
    searchText: searchTextOf(vendor + name),
    nominalMiB: nominalMiBOf(memoryBytes),
    isIntegrated: unified === true && backend !== 'cuda' && !name.startsWith('Apple'),
    offered: withheld !== true ? 'always' : onRequest === true ? 'onRequest' : 'never',
  };
}

/** A kernel computes on whichever GPU it gets, whereas a command may silently use the CPU instead of a display chip. */
export function gpuChoiceOf({ kind, resources }: Pick<JobSpec, 'kind' | 'resources'>): GpuChoice {
  const { type = '', minMemoryMiB = 0 } = resources?.gpu ?? {};
  const searchText = searchTextOf(type);
  if (searchText === 'integrated') return { searchText: '', minMemoryMiB, integrated: 'required' };
  return { searchText, minMemoryMiB, integrated: kind === 'process' ? 'refused' : 'allowed' };
}

export function isChosenGpu({ searchText, minMemoryMiB, integrated }: GpuChoice, gpu: GpuTraits): boolean {
  if (gpu.offered === 'never' || gpu.nominalMiB < minMemoryMiB) return false;
  if (integrated === 'required') return gpu.isIntegrated;
  if (integrated === 'refused' && gpu.isIntegrated) return false;
  return gpu.offered === 'always' && hasPart(gpu.searchText, searchText);
}

/** Why a command with a plain `--gpus` does not get this GPU; undefined if it does. */
export function whyNotOffered(gpu: Gpu): string | undefined {
  const { offered, isIntegrated } = gpuTraitsOf(gpu);
  if (offered === 'never') return gpu.notOffered ?? gpu.unused ?? 'its agent reports no reason';
  return isIntegrated ? INTEGRATED_ON_REQUEST : undefined;
}
