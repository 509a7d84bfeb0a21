import { Readable } from 'node:stream';

import { sha256Hex } from '#runtime/identity/digest.ts';
import { joinChunks } from '#runtime/chunks/fixed-parts.ts';
import type { ObjectRef, Objects, SignedRequest } from '#runtime/objects/objects.ts';
import { checkReceived } from '#runtime/objects/validation.ts';

interface MemoryObjects extends Objects {
  /** Stores bytes that everyone counts as having uploaded. */
  keep(bytes: Uint8Array): ObjectRef;
  /** Performs a signed upload. */
  upload(bytes: Uint8Array, put: SignedRequest): void;
}

/** Objects in memory: the outermost port of the simulation. URLs are names that the simulated device understands. */
export function memoryObjects(): MemoryObjects {
  /** By the URL of their upload. */
  const staged = new Map<string, Uint8Array>();
  const partial = new Map<string, Uint8Array>();
  const urlOf = (sha256: string, area?: string): string => `memory:${sha256}${area === undefined ? '' : `#${area}`}`;
  const stored = new Map<string, Uint8Array>();
  const uploaded = new Set<string>();
  function save(bytes: Uint8Array): { sha256: string; size: number } {
    const ref = { sha256: sha256Hex(bytes), size: bytes.length };
    stored.set(ref.sha256, bytes);
    return ref;
  }
  return {
    keep(bytes) {
      const ref = save(bytes);
      uploaded.add(ref.sha256);
      return ref;
    },
    upload(bytes, { url }) {
      if (!url.startsWith(urlOf(sha256Hex(bytes)))) throw new Error('the URL is for other bytes');
      if (url.includes('#')) staged.set(url, bytes);
      else save(bytes);
    },
    async headStaged(area, sha256) {
      const bytes = staged.get(urlOf(sha256, area)) ?? (uploaded.has(sha256) ? stored.get(sha256) : undefined);
      return bytes === undefined ? null : { sha256, size: bytes.length };
    },
    async promoteStaged(area, hashes) {
      for (const url of hashes.map((sha256) => urlOf(sha256, area))) {
        const bytes = staged.get(url);
        if (bytes !== undefined) save(bytes);
        staged.delete(url);
      }
    },
    async put(source) {
      if (source instanceof Uint8Array) return save(source);
      const parts: Uint8Array[] = [];
      for await (const part of source) parts.push(part);
      return save(Buffer.concat(parts));
    },
    refOf: (source) => joinChunks(source).then((bytes) => ({ sha256: sha256Hex(bytes), size: bytes.length })),
    async putAll(all) {
      for (const { ref, bytes } of all) checkReceived({ sha256: sha256Hex(bytes), size: bytes.length }, ref);
      for (const { bytes } of all) save(bytes);
    },
    async read({ sha256, size }) {
      const bytes = stored.get(sha256);
      return bytes?.length === size ? bytes : null;
    },
    async resume(owner, ref) {
      const url = urlOf(ref.sha256, owner);
      const kept = partial.get(url) ?? new Uint8Array();
      return {
        has: (_start, end) => end <= kept.length,
        read: (start, end) => Readable.from([kept.subarray(start, end)]),
        async put(parts) {
          const received: Uint8Array[] = [];
          try {
            for await (const { bytes } of parts) received.push(bytes);
          } finally {
            partial.set(url, Buffer.concat(received));
          }
          const bytes = partial.get(url) ?? kept;
          partial.delete(url);
          checkReceived({ sha256: sha256Hex(bytes), size: bytes.length }, ref);
          save(bytes);
        },
      };
    },
    async open(sha256, range) {
      const bytes = stored.get(sha256);
      const part = bytes?.subarray(range?.first, range?.last === undefined ? undefined : range.last + 1);
      return bytes === undefined ? null : { size: bytes.length, stream: Readable.from([part]) };
    },
    async head(sha256) {
      const bytes = stored.get(sha256);
      return bytes === undefined ? null : { sha256, size: bytes.length };
    },
    async verify(sha256) {
      return stored.has(sha256);
    },
    quarantine: async (sha256) => void stored.delete(sha256),
    isQuarantined: async () => false,
    async delete(sha256) {
      return stored.delete(sha256);
    },
    async *list() {
      for (const [sha256, bytes] of stored) yield { sha256, size: bytes.length };
    },
    endUploads: async () => 0,
    presignPut: async (ref, _ttl, area) => ({ method: 'PUT', url: urlOf(ref.sha256, area), headers: {} }),
    presignGet: async (ref) => ({ method: 'GET', url: urlOf(ref.sha256), headers: {} }),
  };
}
