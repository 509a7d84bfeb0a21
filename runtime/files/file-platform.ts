import { isUtf8 as isUtf8Bytes } from 'node:buffer';
import crypto from 'node:crypto';
import fs from 'node:fs';
import nodePath from 'node:path';
import { setImmediate } from 'node:timers/promises';

/**
 * Everything that packing a job and reading a file set need from Node. The web UI's build replaces this module with one over the files that
 * a user dropped on the page (ui/vite.config.ts), so both produce the same objects from the same code. Errors have Node's `code` and
 * `syscall`.
 */

export interface FileStats {
  readonly size: number;
  readonly mtimeMs: number;
  /** A browser knows none of the following fields. */
  readonly uid?: number;
  readonly ino?: number;
  readonly nlink?: number;
  readonly ctimeMs?: number;
  readonly mode: number;
  isFile(): boolean;
  isDirectory(): boolean;
  isSymbolicLink(): boolean;
}

export interface FolderEntry {
  readonly name: string;
  isDirectory(): boolean;
  isSymbolicLink(): boolean;
}

export interface Hash {
  update(bytes: Uint8Array): Hash;
  copy(): Hash;
  digest(encoding: 'hex'): string;
}

export interface OpenFile {
  stat(): Promise<FileStats>;
  read(buffer: Uint8Array, offset: number, length: number, position: number): Promise<{ readonly bytesRead: number }>;
  readFile(): Promise<Uint8Array>;
  close(): Promise<void>;
}

export interface OpenFileSync {
  stat(): FileStats;
  /** Returns the number of bytes that it wrote to the start of `buffer`. */
  read(buffer: Uint8Array, length: number, position: number): number;
  close(): void;
}

export interface FilePlatform {
  readonly system: NodeJS.Platform | 'browser';
  readonly path: Pick<typeof nodePath, 'basename' | 'dirname' | 'isAbsolute' | 'join' | 'relative' | 'resolve' | 'sep'>;
  readonly existsSync: (location: string) => boolean;
  readonly statSync: (location: string) => FileStats;
  readonly lstatSync: (location: string) => FileStats;
  /** Undefined if nothing is there. Other failures are thrown. */
  readonly statIfExists: (location: string) => FileStats | undefined;
  /** The exact modification time. */
  readonly nanosecondsOf: (location: string) => bigint;
  /** Throws if this process may not read the file that has these `stats`. */
  readonly checkReadable: (location: string, stats: FileStats) => void;
  readonly realpathSync: (location: string) => string;
  readonly readlinkSync: (location: string) => string;
  readonly listFolder: (location: string) => readonly FolderEntry[];
  readonly readText: (location: string) => string;
  readonly readChunks: (location: string) => AsyncIterable<Uint8Array>;
  /** With `regular`, it does not follow a link and does not wait for the writer of a FIFO. */
  readonly open: (location: string, mode?: 'regular') => Promise<OpenFile>;
  /** Does not wait for the writer of a FIFO. With `regular`, it does not follow a link. */
  readonly openSync: (location: string, mode?: 'regular') => OpenFileSync;
  readonly createSha256: () => Hash;
  /** Cheaper than `createSha256` for small inputs. */
  readonly sha256Of: (bytes: Uint8Array) => string;
  readonly isUtf8: (bytes: Uint8Array) => boolean;
  /** Lets signal handlers and timers run. */
  readonly yieldToEventLoop: () => Promise<void>;
}

// Windows has neither flag.
const O_NOFOLLOW = fs.constants.O_NOFOLLOW ?? 0;
const O_NONBLOCK = fs.constants.O_NONBLOCK ?? 0;
const { O_RDONLY, R_OK, S_IRUSR } = fs.constants;
const USER = process.getuid?.();

const node: FilePlatform = {
  system: process.platform,
  path: nodePath,
  existsSync: (location) => fs.existsSync(location),
  statSync: (location) => fs.statSync(location),
  lstatSync: (location) => fs.lstatSync(location),
  statIfExists: (location) => fs.statSync(location, { throwIfNoEntry: false }),
  nanosecondsOf: (location) => fs.statSync(location, { bigint: true }).mtimeNs,
  checkReadable(location, { uid, mode }) {
    // The mode alone decides for the owner, which saves a system call for each file.
    if (uid !== USER || (mode & S_IRUSR) === 0) fs.accessSync(location, R_OK);
  },
  realpathSync: (location) => fs.realpathSync(location),
  readlinkSync: (location) => fs.readlinkSync(location),
  listFolder: (location) => fs.readdirSync(location, { withFileTypes: true }),
  readText: (location) => fs.readFileSync(location, 'utf8'),
  readChunks: (location) => fs.createReadStream(location),
  open: (location, mode) => fs.promises.open(location, mode === 'regular' ? O_RDONLY | O_NOFOLLOW | O_NONBLOCK : O_RDONLY),
  openSync(location, mode) {
    const descriptor = fs.openSync(location, O_RDONLY | O_NONBLOCK | (mode === 'regular' ? O_NOFOLLOW : 0));
    return {
      stat: () => fs.fstatSync(descriptor),
      read: (buffer, length, position) => fs.readSync(descriptor, buffer, 0, length, position),
      close: () => fs.closeSync(descriptor),
    };
  },
  createSha256: () => crypto.createHash('sha256'),
  sha256Of: (bytes) => crypto.hash('sha256', bytes),
  isUtf8: isUtf8Bytes,
  yieldToEventLoop: () => setImmediate(),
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
} = node;
