import { Readable } from 'node:stream';

import { sha256Hex } from '#runtime/identity/digest.ts';
import type { Objects } from '#runtime/objects/objects.ts';

/** Objects in memory: the outermost port of the simulation. URLs are names that the simulated device understands. Every tenant counts as having uploaded what a test stores with `keep`. */
export function memoryObjects(): Objects & { keep(bytes: Uint8Array): { sha256: string; size: number } } {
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
    async headStaged(_tenant, sha256) {
      const bytes = uploaded.has(sha256) ? stored.get(sha256) : undefined;
      return bytes === undefined ? null : { sha256, size: bytes.length };
    },
    promoteStaged: async () => {},
    async put(source) {
      if (source instanceof Uint8Array) return save(source);
      const parts: Uint8Array[] = [];
      for await (const part of source) parts.push(part);
      return save(Buffer.concat(parts));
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
    presignPut: async (ref) => ({ method: 'PUT', url: `memory:${ref.sha256}`, headers: {} }),
    presignGet: async (ref) => ({ method: 'GET', url: `memory:${ref.sha256}`, headers: {} }),
  };
}
