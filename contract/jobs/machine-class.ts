import { z } from 'zod';

/**
 * Machines of one class give bit-identical floating-point results. They have the same platform and, depending on what the program uses, the
 * same processor family (`cpu`) or the same GPUs and driver (`gpu`). A job may ask that the attempts of one shard stay within one class, so
 * that honest results never differ.
 */
export const ClassBy = z.enum(['cpu', 'gpu']);
export type ClassBy = z.infer<typeof ClassBy>;

/** The maximum length of a class name. A machine's class changes when its driver does. */
export const MAX_CLASS = 500;
export const MachineClass = z.string().min(1).max(MAX_CLASS);

/** Null if the machine does not report its hardware, so no other machine is known to compute identically. */
export type MachineClasses = Readonly<Record<ClassBy, string | null>>;

/** The part of a machine's capabilities that its arithmetic depends on. */
export interface Arithmetic {
  readonly os: string;
  readonly arch: string;
  readonly cpu?: string | undefined;
  readonly gpus: readonly { readonly name: string; readonly backend: string; readonly driver?: string | undefined }[];
}

export function machineClasses({ os, arch, cpu, gpus }: Arithmetic): MachineClasses {
  const isKnown = gpus.length > 0 && gpus.every(({ driver }) => driver !== undefined);
  const graphics = new Set(gpus.map(({ name, backend, driver }) => `${backend} ${name} ${driver}`));
  return {
    cpu: cpu === undefined ? null : named(`${os}-${arch}, ${cpu}`),
    gpu: isKnown ? named(`${os}-${arch}, ${[...graphics].sort().join(', ')}`) : null,
  };
}

function named(name: string): string | null {
  return name.length > MAX_CLASS ? null : name;
}
