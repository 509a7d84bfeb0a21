import type { ObjectRef } from '../primitives.ts';

/** The objects that a vote signs, in a message or a row. A small one travels and is stored inside the vote. */
export interface VoteObjects {
  readonly output: ObjectRef;
  readonly bytes?: Uint8Array | null | undefined;
  readonly attachment?: ObjectRef | undefined;
  readonly attachmentBytes?: Uint8Array | undefined;
}

/** Those of a vote's objects that are too large for it, and therefore in the object store. */
export function storedObjectsOf({ output, bytes, attachment, attachmentBytes }: VoteObjects): ObjectRef[] {
  const stored = bytes === undefined || bytes === null ? [output] : [];
  return attachment !== undefined && attachmentBytes === undefined ? [...stored, attachment] : stored;
}

/** The size of the objects that are inside a vote. */
export function inlineBytes({ bytes, attachmentBytes }: VoteObjects): number {
  return (bytes?.length ?? 0) + (attachmentBytes?.length ?? 0);
}
