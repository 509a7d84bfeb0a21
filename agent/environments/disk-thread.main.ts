import { rmSync } from 'node:fs';
import { parentPort } from 'node:worker_threads';

import { relocate } from './relocate.ts';
import { sweepStore, TreeBuilder } from './tree-builder.ts';

/** The worker thread of one installation. disk-thread.ts is the other end. */

const builder = new TreeBuilder();
const operations = {
  plan: builder.plan.bind(builder),
  linkStored: builder.linkStored.bind(builder),
  resume: builder.resume.bind(builder),
  verifySome: builder.verifySome.bind(builder),
  neededPacks: builder.neededPacks.bind(builder),
  unpack: builder.unpack.bind(builder),
  finish: builder.finish.bind(builder),
  progress: builder.progress.bind(builder),
  sweepStore,
  relocate,
  remove: (folder: string): void => rmSync(folder, { recursive: true, force: true }),
};

export type Operations = typeof operations;
/** A cloned error would lose its name and its code. */
export type Reply = { readonly value: unknown } | { readonly error: Pick<NodeJS.ErrnoException, 'name' | 'message' | 'code'> };

function perform(operation: keyof Operations, args: readonly unknown[]): Reply {
  try {
    return { value: Reflect.apply(operations[operation], undefined, args) };
  } catch (error) {
    const { name, message, code } = error as NodeJS.ErrnoException;
    return { error: { name, message, ...(code !== undefined && { code }) } };
  }
}

parentPort?.on('message', ([operation, args]: Parameters<typeof perform>) => parentPort?.postMessage(perform(operation, args)));
