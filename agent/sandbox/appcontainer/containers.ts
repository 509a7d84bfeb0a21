import { createHash, randomBytes } from 'node:crypto';
import { readdir, stat } from 'node:fs/promises';
import path from 'node:path';

import { isAlive } from '#runtime/os/processes.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { encodeStruct, nativeCopy, type Pointer, wideString, type Win32, Win32Error } from '#runtime/os/windows/win32.ts';

/**
 * An AppContainer can open only files whose access lists name it or all containers, as those of Windows and Program Files do. Each sandbox
 * has a container of its own, so that jobs cannot read each other's files.
 */

/** Absolute paths. A folder includes what is below it. */
export interface Grants {
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  /**
   * A folder to read that is too large to change for each container, and whose files have several names. Its access list names a capability
   * once, and the container gets that capability.
   */
  readonly shared?: string | undefined;
  /** One of `writes` that is deleted afterwards. Its access is not revoked, which would overwrite the change times of its files. */
  readonly workdir?: string;
}

export interface Container {
  readonly name: string;
  /** The SID for `Grants.shared`, in hexadecimal. */
  readonly capability?: string | undefined;
  /** Removes the container and its entries in access lists. Never rejects. */
  remove(): Promise<void>;
}

export interface Containers {
  /** @throws Win32Error, or an error of the file system */
  create(grants: Grants): Promise<Container>;
  /** The 8.3 form of a path, if the volume has one. The files of Python packages would often exceed the 260 characters of a path. */
  shortPath(file: string): string;
  /** Removes the containers of agents that have died. @param localAppData the value of LOCALAPPDATA */
  removeStale(localAppData: string): Promise<void>;
}

const NAME = /^corpgrid\.job\.(\d+)\.[0-9a-f]+$/;
const READ = WIN.FILE_GENERIC_READ | WIN.FILE_GENERIC_EXECUTE;
const WRITE = READ | WIN.FILE_GENERIC_WRITE;
const INHERITED_BY_CHILDREN = WIN.SUB_CONTAINERS_AND_OBJECTS_INHERIT;

type Entry = readonly [rights: number, inheritance: number];

/** The container may delete what is in a writable folder, but not the folder, in whose place it could put a junction. */
function entriesFor(isWritable: boolean, isFolder: boolean): Entry[] {
  if (!isFolder) return [[isWritable ? WRITE : READ, WIN.NO_INHERITANCE]];
  if (!isWritable) return [[READ, INHERITED_BY_CHILDREN]];
  return [
    [WRITE, WIN.NO_INHERITANCE],
    [WRITE | WIN.DELETE, INHERITED_BY_CHILDREN | WIN.INHERIT_ONLY],
  ];
}

/** S-1-15-3-1024 and a hash, the form that `DeriveCapabilitySidsFromName` gives a capability. */
function capabilityOf(folder: string): Buffer {
  return Buffer.concat([Buffer.from('010a00000000000f0300000000040000', 'hex'), createHash('sha256').update(folder).digest()]);
}

export function openContainers(win32: Win32): Containers {
  let queue: Promise<unknown> = Promise.resolve();

  /**
   * Runs changes of access lists one at a time. An access list is read, changed and written back, and sandboxes share files such as Node.
   */
  function serially<T>(work: () => Promise<T>): Promise<T> {
    const done = queue.then(work);
    queue = done.catch(() => undefined);
    return done;
  }

  async function callOrThrow(name: Parameters<Win32['callAsync']>[0], subject: string, ...args: unknown[]): Promise<void> {
    const code = await win32.callAsync(name, ...args);
    if (code !== 0) throw new Win32Error(`${name} for ${subject}`, code);
  }

  async function changeAccess(file: string, sid: Pointer, mode: number, entries: readonly Entry[]): Promise<void> {
    const list: [Pointer] = [null];
    const descriptor: [Pointer] = [null];
    const changed: [Pointer] = [null];
    const name = path.toNamespacedPath(file);
    const kind = [WIN.SE_FILE_OBJECT, WIN.DACL_SECURITY_INFORMATION];
    try {
      await callOrThrow('GetNamedSecurityInfoW', file, name, ...kind, null, null, list, null, descriptor);
      // A missing access list allows everything, and a new list with only these entries would lock the user out.
      if (list[0] === null) return;
      const Trustee = { TrusteeForm: WIN.TRUSTEE_IS_SID, ptstrName: sid };
      const access = entries.map(([grfAccessPermissions, grfInheritance]) =>
        encodeStruct(win32, 'EXPLICIT_ACCESS_W', { grfAccessPermissions, grfAccessMode: mode, grfInheritance, Trustee }),
      );
      const code = win32.call('SetEntriesInAclW', access.length, Buffer.concat(access), list[0], changed);
      if (code !== 0) throw new Win32Error(`SetEntriesInAclW for ${file}`, code);
      await callOrThrow('SetNamedSecurityInfoW', file, wideString(name), ...kind, null, null, changed[0], null);
    } finally {
      for (const [memory] of [changed, descriptor]) win32.call('LocalFree', memory);
    }
  }

  /** The folders whose access lists have their capability. Each key includes the inode, because a folder may be deleted and made again. */
  const sharedFolders = new Set<string>();
  async function share(folder: string): Promise<string> {
    const sid = capabilityOf(folder);
    const key = `${(await stat(folder, { bigint: true })).ino} ${folder}`;
    if (!sharedFolders.has(key)) await changeAccess(folder, nativeCopy(win32, sid), WIN.GRANT_ACCESS, entriesFor(false, true));
    sharedFolders.add(key);
    return sid.toString('hex');
  }

  async function create({ reads, writes, shared, workdir }: Grants): Promise<Container> {
    const capability = shared === undefined ? undefined : await share(shared);
    const name = `corpgrid.job.${process.pid}.${randomBytes(8).toString('hex')}`;
    const sid: [Pointer] = [null];
    await callOrThrow('CreateAppContainerProfile', name, name, 'CorpGrid job', 'The sandbox of one CorpGrid job', null, 0, sid);
    const granted: string[] = [];
    async function remove(): Promise<void> {
      // Most of the files are gone by now.
      for (const file of granted) await changeAccess(file, sid[0], WIN.REVOKE_ACCESS, [[0, WIN.NO_INHERITANCE]]).catch(() => undefined);
      win32.call('FreeSid', sid[0]);
      await win32.callAsync('DeleteAppContainerProfile', name);
    }
    try {
      for (const file of new Set([...reads, ...writes])) {
        const isWritable = writes.includes(file);
        const entries = entriesFor(isWritable, (await stat(file)).isDirectory());
        try {
          await changeAccess(file, sid[0], WIN.GRANT_ACCESS, entries);
          if (file !== workdir) granted.push(file);
        } catch (error) {
          // Only an administrator may change the lists of installed software, which containers can usually read anyway.
          if (isWritable || !(error instanceof Win32Error && error.code === WIN.ERROR_ACCESS_DENIED)) throw error;
        }
      }
    } catch (error) {
      await remove();
      throw error;
    }
    return { name, capability, remove: () => serially(remove).catch(() => undefined) };
  }

  return {
    create: (grants) => serially(() => create(grants)),
    shortPath(file) {
      const buffer = Buffer.alloc(2 * (file.length + 1));
      const length = win32.call('GetShortPathNameW', file, buffer, file.length + 1);
      return length > 0 && length <= file.length ? buffer.toString('utf16le', 0, 2 * length) : file;
    },
    async removeStale(localAppData) {
      for (const name of await readdir(path.join(localAppData, 'Packages')).catch(() => [])) {
        const owner = NAME.exec(name)?.[1];
        if (owner !== undefined && !isAlive(Number(owner))) await win32.callAsync('DeleteAppContainerProfile', name);
      }
    },
  };
}
