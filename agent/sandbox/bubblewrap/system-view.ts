import { existsSync, lstatSync, readdirSync, readlinkSync, symlinkSync } from 'node:fs';
import path from 'node:path';

import {
  type Bind,
  type EnvironmentTree,
  GENERATED_ETC,
  GPU_LIBRARY_PATH,
  GPU_PROGRAM_PATH,
  type GpuAccess,
  type SettingsView,
  SHARED_FOLDERS_PATH,
  type TreeOptions,
} from '../process-tree.ts';
import { foldersAbove, hasNvrtc } from './environment-view.ts';

/** The parts of the machine's own file system that sandboxes see, as arguments for bubblewrap. All of them are read-only. */

const LINKED = ['/bin', '/sbin', '/lib', '/lib32', '/lib64'];
const LOCAL = '/usr/local';
/** Installed software. The rest of /usr/local, such as `etc` and `src`, may be private. */
const LOCAL_SOFTWARE = /^(bin|sbin|lib|lib64|libexec|include|share|cuda(-[\d.]+)?)$/;
/** What the dynamic loader needs. */
const LOADER_SETTINGS = ['/etc/ld.so.cache', '/etc/alternatives'];
/** Entries of /etc that commands see even if they are generated or edited. They say nothing about the machine's users or network. */
export const PROGRAM_SETTINGS =
  /^(crypto-policies|flexiblasrc(\.d)?|fonts|ghostscript|ImageMagick-\d+|java(-.+)?|libreoffice|magic|matplotlibrc|mime\.types|OpenCL|openmpi|os-release|papersize|paperspecs|perl|protocols|python3[\d.]*|R|services|texmf|vulkan)$/;
const PROGRAM_DATA = ['/etc/ssl/openssl.cnf', '/var/cache/fontconfig', '/var/lib/ghostscript', '/var/lib/texmf'];
const UTC = '/usr/share/zoneinfo/Etc/UTC';

/** The certificate authorities of Debian, Red Hat, SUSE and Arch. The private keys that lie beside these folders are left out. */
const AUTHORITIES = [
  '/etc/ssl/certs',
  '/etc/ssl/cert.pem',
  '/etc/pki/tls/certs',
  '/etc/pki/tls/cert.pem',
  '/etc/pki/ca-trust/extracted',
  '/var/lib/ca-certificates',
  '/etc/ca-certificates/extracted',
];

/** Whether a sandbox with the system's libraries sees this file without being given it. */
export function isOfSystem(file: string): boolean {
  return ['/usr', ...LINKED].some((folder) => file.startsWith(`${folder}/`)) && !file.startsWith(`${LOCAL}/`);
}

/** `first` goes before the sandbox's other mounts, and `last` after them. */
export interface SystemView {
  readonly first: readonly string[];
  readonly last: readonly string[];
}

/** /usr without /usr/local. */
export function systemLibraries(): SystemView {
  const hasLocal = lstatSync(LOCAL, { throwIfNoEntry: false })?.isDirectory() === true;
  return {
    first: ['--ro-bind', '/usr', '/usr', ...(hasLocal ? ['--tmpfs', LOCAL] : []), ...LINKED.flatMap(mirror), ...optional(LOADER_SETTINGS)],
    last: hasLocal ? ['--remount-ro', LOCAL] : [],
  };
}

/** Whether sandboxes get this file of /etc in another way than as a packaged setting. Replacing its copy would detach their mounts. */
export function hasOwnMount(file: string): boolean {
  const name = file.split('/')[2] ?? '';
  if (PROGRAM_SETTINGS.test(name) || [...GENERATED_ETC, 'localtime', 'resolv.conf'].includes(name)) return true;
  return [...LOADER_SETTINGS, ...PROGRAM_DATA, ...AUTHORITIES].some((each) => `${file}/`.startsWith(`${each}/`));
}

export function linkTimeZone(etc: string): void {
  if (existsSync(UTC)) symlinkSync(UTC, path.join(etc, 'localtime'));
}

/** /usr, the software in /usr/local, and the settings that programs need. */
export function systemPrograms(settings?: SettingsView): SystemView {
  const { first, last } = systemLibraries();
  const local = last.length === 0 ? [] : matching(LOCAL, LOCAL_SOFTWARE).flatMap(mirror);
  const zone = existsSync(UTC) ? ['--symlink', UTC, '/etc/localtime'] : [];
  // The copy is writable until bubblewrap has created its mount points there.
  const etc = settings === undefined ? ['--dir', '/etc', ...zone] : ['--bind', settings.copy, '/etc'];
  return {
    first: [...etc, '--dir', '/etc/ssl', ...first, ...local, ...optional([...matching('/etc', PROGRAM_SETTINGS), ...PROGRAM_DATA])],
    last: settings === undefined ? last : [...last, '--remount-ro', '/etc'],
  };
}

/** Leaves out the paths that `systemPrograms` has, which may be links. */
export function softwareMounts(folders: readonly Bind[] = []): readonly string[] {
  const isVisible = (file: string): boolean =>
    `${file}/`.startsWith(`${LOCAL}/`) ? LOCAL_SOFTWARE.test(file.split('/')[3] ?? '') : isOfSystem(`${file}/`);
  return folders
    .filter(({ target }) => !isVisible(target))
    .flatMap(({ source, target }) => [...foldersAbove(target).flatMap((folder) => ['--dir', folder]), '--ro-bind-try', source, target]);
}

/** The paths of `systemPrograms`, for a sandbox without mounts. Of /usr it has only the software: containers keep projects in /usr/src. */
export function systemFiles(): string[] {
  const software = [
    ...matching('/usr', /^(s?bin|lib.*|include|share|games|.+-linux-.+)$/),
    ...(existsSync(LOCAL) ? matching(LOCAL, LOCAL_SOFTWARE) : []),
  ];
  return [...software, ...LINKED, ...LOADER_SETTINGS, ...matching('/etc', PROGRAM_SETTINGS), ...PROGRAM_DATA, ...AUTHORITIES];
}

/** What programs need to verify a TLS server. */
export function authorityMounts(): readonly string[] {
  const present = AUTHORITIES.filter((file) => existsSync(file));
  // Bubblewrap would create the folders above a mount with the mode 700.
  const above = present.flatMap((file) => [path.dirname(path.dirname(file)), path.dirname(file)]).filter((folder) => folder !== '/');
  return [...[...new Set(above)].flatMap((folder) => ['--dir', folder]), ...optional(present)];
}

export function sharedFolderMounts(folders: TreeOptions['sharedFolders'] = []): readonly string[] {
  const mounts = folders.flatMap(({ name, path: source }) => ['--ro-bind', source, `${SHARED_FOLDERS_PATH}/${name}`]);
  return mounts.length === 0 ? [] : ['--dir', SHARED_FOLDERS_PATH, ...mounts];
}

/** Where a sandbox has a device file, also one that is below CORPGRID_SYSTEM_ROOT. */
export function devicePath(file: string): string {
  return file.replace(/^.*(?=\/dev\/)/, '');
}

/**
 * GPU drivers identify their devices through /sys. An image gets all of the driver's libraries and programs. The machine's NVRTC is left out
 * where it would shadow that of the environment.
 */
export function gpuMounts({ devices, libraries = [], programs = [] }: GpuAccess, environment?: EnvironmentTree): readonly string[] {
  const inImage = environment?.layout === 'root';
  const ownsNvrtc = hasNvrtc(environment);
  const outside = libraries.filter((file) => (inImage || !isOfSystem(file)) && !(ownsNvrtc && path.basename(file).startsWith('libnvrtc')));
  const mountsIn = (target: string, files: readonly string[]): string[] => [
    ...(files.length === 0 ? [] : ['/run', path.dirname(target), target].flatMap((folder) => ['--dir', folder])),
    ...files.flatMap((file) => ['--ro-bind-try', file, path.join(target, path.basename(file))]),
  ];
  return [
    ...devices.flatMap((device) => ['--dir', path.dirname(devicePath(device)), '--dev-bind', device, devicePath(device)]),
    ...mountsIn(GPU_LIBRARY_PATH, outside),
    ...mountsIn(GPU_PROGRAM_PATH, inImage ? programs : []),
    '--ro-bind',
    '/sys',
    '/sys',
  ];
}

/** Makes all of /proc read-only except the folders of processes. Under a root agent the rest could change the machine's settings. */
export function readOnlyKernelSettings(): readonly string[] {
  const mayBeWritable = (file: string): boolean => {
    const stats = lstatSync(file, { throwIfNoEntry: false });
    return stats !== undefined && !stats.isSymbolicLink() && (stats.isDirectory() || (stats.mode & 0o222) !== 0);
  };
  return optional(matching('/proc', /\D/).filter(mayBeWritable));
}

/** A link stays a link, so that it exposes nothing that is not mounted anyway. */
export function mirror(file: string): string[] {
  const stats = lstatSync(file, { throwIfNoEntry: false });
  if (stats === undefined) return [];
  return stats.isSymbolicLink() ? ['--symlink', readlinkSync(file), file] : ['--ro-bind', file, file];
}

function optional(files: readonly string[]): string[] {
  return files.flatMap((file) => ['--ro-bind-try', file, file]);
}

function matching(folder: string, name: RegExp): string[] {
  return readdirSync(folder).flatMap((each) => (name.test(each) ? [`${folder}/${each}`] : []));
}
