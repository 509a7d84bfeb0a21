import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex } from '@noble/hashes/utils.js';
import { Buffer } from 'buffer/';
import { basename, dirname, isAbsolute, join, relative, resolve } from 'pathe';

import { GridError } from '#runtime/errors.ts';
import type { FilePlatform, FileStats, Hash } from '#runtime/files/file-platform.ts';

import { mountedAt } from './mounted-files.ts';

/**
 * Replaces runtime/files/file-platform.ts in the browser. Reading files needs a worker. Hashing does not use `crypto.subtle`, which pages on
 * plain HTTP lack.
 */

declare const FileReaderSync: new () => { readAsArrayBuffer(blob: Blob): ArrayBuffer };

// The packer uses Node's global.
if (!('Buffer' in globalThis)) Object.assign(globalThis, { Buffer });

const CHUNK_BYTES = 1024 * 1024;

function systemError(code: string, location: string): Error {
  return Object.assign(new Error(`${code}: ${location}`), { code, syscall: 'open', path: location });
}

function nodeAt(location: string): File | ReadonlySet<string> {
  const node = mountedAt(resolve('/', location));
  if (node === undefined) throw systemError('ENOENT', location);
  return node;
}

function fileAt(location: string): File {
  const node = nodeAt(location);
  if (node instanceof File) return node;
  throw systemError('EISDIR', location);
}

function readSync(file: File, start = 0, end = file.size): Uint8Array {
  try {
    return new Uint8Array(new FileReaderSync().readAsArrayBuffer(file.slice(start, end)));
  } catch (cause) {
    throw new GridError('CONFLICT', `${file.name} was changed or removed after it was added`, { fix: 'add the file again', cause });
  }
}

function statsOf(node: File | ReadonlySet<string>): FileStats {
  const file = node instanceof File ? node : null;
  return {
    size: file?.size ?? 0,
    mtimeMs: file?.lastModified ?? 0,
    mode: 0o644,
    isFile: () => file !== null,
    isDirectory: () => file === null,
    isSymbolicLink: () => false,
  };
}

function readInto(file: File, buffer: Uint8Array, length: number, position: number): number {
  const bytes = readSync(file, position, position + length);
  buffer.set(bytes);
  return bytes.length;
}

function hashOf(state: ReturnType<typeof sha256.create>): Hash {
  return {
    update(bytes) {
      state.update(bytes);
      return this;
    },
    copy: () => hashOf(state.clone()),
    digest: () => bytesToHex(state.digest()),
  };
}

const browser: FilePlatform = {
  system: 'browser',
  path: { basename, dirname, isAbsolute, join, relative, resolve: (...parts) => resolve('/', ...parts), sep: '/' },
  existsSync: (location) => mountedAt(resolve('/', location)) !== undefined,
  statSync: (location) => statsOf(nodeAt(location)),
  lstatSync: (location) => statsOf(nodeAt(location)),
  statIfExists: (location) => (browser.existsSync(location) ? browser.statSync(location) : undefined),
  nanosecondsOf: (location) => BigInt(Math.floor(browser.statSync(location).mtimeMs)) * 1_000_000n,
  checkReadable: (location) => void nodeAt(location),
  realpathSync(location) {
    nodeAt(location);
    return resolve('/', location);
  },
  readlinkSync(location) {
    throw systemError('EINVAL', location);
  },
  listFolder(location) {
    const node = nodeAt(location);
    if (node instanceof File) throw systemError('ENOTDIR', location);
    const isFolder = (name: string): boolean => mountedAt(resolve('/', location, name)) instanceof Set;
    return Array.from(node, (name) => ({ name, isDirectory: () => isFolder(name), isSymbolicLink: () => false }));
  },
  readText: (location) => new TextDecoder().decode(readSync(fileAt(location))),
  async *readChunks(location) {
    const file = fileAt(location);
    for (let at = 0; at < file.size; at += CHUNK_BYTES) yield readSync(file, at, at + CHUNK_BYTES);
  },
  async open(location) {
    const node = nodeAt(location);
    return {
      stat: async () => statsOf(node),
      read: async (buffer, offset, length, position) => ({
        bytesRead: readInto(fileAt(location), buffer.subarray(offset), length, position),
      }),
      readFile: async () => readSync(fileAt(location)),
      close: async () => {},
    };
  },
  openSync(location) {
    const file = fileAt(location);
    return { stat: () => statsOf(file), read: (buffer, length, position) => readInto(file, buffer, length, position), close() {} };
  },
  createSha256: () => hashOf(sha256.create()),
  sha256Of: (bytes) => bytesToHex(sha256(bytes)),
  isUtf8(bytes) {
    try {
      new TextDecoder('utf-8', { fatal: true }).decode(bytes);
      return true;
    } catch {
      return false;
    }
  },
  // Nothing else runs in the worker, and the page ends it to cancel.
  yieldToEventLoop: async () => {},
};

export const {
  path,
  existsSync,
  statSync,
  statIfExists,
  nanosecondsOf,
  checkReadable,
  realpathSync,
  readlinkSync,
  listFolder,
  readText,
  readChunks,
  open,
  openSync,
  lstatSync,
  system,
  createSha256,
  sha256Of,
  isUtf8,
  yieldToEventLoop,
} = browser;
