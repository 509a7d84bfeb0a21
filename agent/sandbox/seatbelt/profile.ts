/**
 * Seatbelt profiles (SBPL) for `sandbox-exec`. Apple does not document the language; the operations and names here are those of Chromium's
 * profiles (sandbox/policy/mac) and of other public ones. The last matching rule applies.
 */

/** All paths are real paths: Seatbelt resolves links before it matches. A folder includes what is below it. */
export interface Policy {
  /** The only program that may run. Left out: a command, which may start the machine's installed programs and its own. */
  readonly program?: string | undefined;
  readonly reads: readonly string[];
  readonly writes: readonly string[];
  readonly hasGpus: boolean;
  /** The port of a build's proxy on this machine. */
  readonly port?: number | undefined;
}

export interface Profile {
  readonly text: string;
  /** `NAME=path`. Paths are parameters, so that no character of theirs can be read as SBPL. */
  readonly parameters: readonly string[];
}

const filters = (filter: string, values: readonly string[]): string => values.map((value) => `\n  (${filter} "${value}")`).join('');

/** /System is not allowed as a whole, because /System/Volumes/Data contains the users' files. */
const LIBRARIES = [
  '/System/Library',
  '/System/Cryptexes',
  '/System/Volumes/Preboot/Cryptexes',
  '/Library/Apple/System/Library',
  '/usr/lib',
  '/usr/share',
  '/private/var/db/timezone',
];
const DEVICES = ['/dev/null', '/dev/zero', '/dev/random', '/dev/urandom'];
/** `kern.proc` is left out, because it lists other processes and their arguments. */
const SYSCTL_PREFIXES = ['hw.', 'machdep.cpu.', 'kern.os'];
const SYSCTLS = [
  'kern.argmax',
  'kern.grade_cputype',
  'kern.hostname',
  'kern.maxfilesperproc',
  'kern.maxproc',
  'kern.ngroups',
  'kern.secure_kernel',
  'kern.usrstack64',
  'kern.version',
  'sysctl.proc_cputype',
  'sysctl.proc_translated',
];

const BASE = `(version 1)
(deny default)
; The default does not cover these.
(deny process-info* nvram*)
(allow process-info* (target self) (target same-sandbox))
(allow signal (target self) (target same-sandbox))
; realpath reads the metadata of every folder above a file, and dyld opens the root folder.
(allow file-read-metadata)
(allow file-read* (literal "/"))
(allow file-read* file-map-executable${filters('subpath', LIBRARIES)})
(allow file-read*${filters('literal', DEVICES)})
(allow file-write-data (literal "/dev/null"))
(allow sysctl-read${filters('sysctl-name-prefix', SYSCTL_PREFIXES)}${filters('sysctl-name', SYSCTLS)})`;

/** Homebrew's `etc` and `var` may be private. */
const HOMEBREW = ['/usr/local', '/opt/homebrew'].flatMap((prefix) =>
  ['bin', 'sbin', 'lib', 'libexec', 'include', 'share', 'opt', 'Cellar', 'Frameworks'].map((name) => `${prefix}/${name}`),
);
const DEVELOPER_TOOLS = ['/Library/Developer/CommandLineTools', '/Applications/Xcode.app', '/Library/Frameworks', '/Library/Java'];
const SOFTWARE = ['/bin', '/sbin', '/usr/bin', '/usr/sbin', '/usr/libexec', '/private/var/select', ...DEVELOPER_TOOLS, ...HOMEBREW];
const OPENSSL = ['/private/etc/ssl', '/usr/local/etc/openssl@3', '/opt/homebrew/etc/openssl@3'].map((folder) => `${folder}/openssl.cnf`);
/** With Xcode, Apple's launchers of python3, git, make and cc read here whether its licence was accepted. */
const XCODE_LICENCE = '/Library/Preferences/com.apple.dt.Xcode.plist';
const SETTINGS = ['/private/etc/protocols', '/private/etc/services', XCODE_LICENCE, ...OPENSSL];

const COMMAND = `(allow process-fork process-exec)
(allow file-read* file-map-executable${filters('subpath', SOFTWARE)})
(allow file-read*${filters('literal', SETTINGS)})
(allow file-read* file-write-data (subpath "/dev/fd"))
; Locks of Python's multiprocessing, and the names of users.
(allow ipc-posix-sem)
; Python's ProcessPoolExecutor reads this limit first, and the OpenMP runtime of PyTorch registers itself in shared memory.
(allow sysctl-read (sysctl-name-prefix "kern.sysv.sem"))
(allow ipc-posix-shm-read-data ipc-posix-shm-write-create ipc-posix-shm-write-unlink (ipc-posix-name-prefix "/__KMP_REGISTERED_LIB_"))
(allow mach-lookup (global-name "com.apple.system.opendirectoryd.libinfo"))
(allow system-socket (socket-domain AF_UNIX))`;

const GPU_CLIENTS = [
  'AGXDeviceUserClient',
  'AGPMClient',
  'AppleGraphicsControlClient',
  'AppleGraphicsPolicyClient',
  'IOSurfaceRootUserClient',
];

const GPU = `(allow iokit-open
  (iokit-connection "IOAccelerator")${filters('iokit-user-client-class', GPU_CLIENTS)})
(allow iokit-get-properties)
; Metal lets its compiler service read the driver's files. The user's shader cache stays closed, because all tenants would share it.
(allow file-issue-extension (require-all
  (extension-class "com.apple.app-sandbox.read")
  (require-any (subpath "/System/Library") (subpath "/Library/GPUBundles"))))
(allow mach-lookup (xpc-service-name "com.apple.MTLCompilerService") (global-name "com.apple.bsd.dirhelper"))
(allow file-read* file-map-executable (subpath "/Library/GPUBundles"))`;

/** HTTP clients such as uv's ask these services for the proxy settings, and to verify certificates. */
const DOWNLOADS = `(allow mach-lookup${filters('global-name', ['com.apple.SystemConfiguration.configd', 'com.apple.trustd.agent'])})`;

export function profileOf({ program, reads, writes, hasGpus, port }: Policy): Profile {
  const parameters: string[] = [];
  function parameter(name: string, file: string): string {
    parameters.push(`${name}=${file}`);
    return `(param "${name}")`;
  }
  const rules = [BASE, program === undefined ? COMMAND : `(allow process-exec file-read* (literal ${parameter('PROGRAM', program)}))`];
  if (hasGpus) rules.push(GPU);
  if (port !== undefined) rules.push(DOWNLOADS, `(allow network-outbound (remote ip "localhost:${port}"))`);
  for (const [n, file] of reads.entries()) rules.push(`(allow file-read* file-map-executable (subpath ${parameter(`READ_${n}`, file)}))`);
  for (const [n, file] of writes.entries()) {
    const name = parameter(`WRITE_${n}`, file);
    rules.push(
      `(allow file-read* file-write* file-map-executable (subpath ${name}))`,
      // Otherwise the program could put a link in its place, which the agent would follow.
      `(deny file-write-unlink (literal ${name}))`,
    );
    if (program !== undefined) continue;
    rules.push(`(allow network-bind network-inbound (local unix-socket (subpath ${name})))`);
    rules.push(`(allow network-outbound (remote unix-socket (subpath ${name})))`);
  }
  // A flag such as `uchg`, or an access list, would keep the agent from removing the file.
  rules.push('(deny file-write-flags file-write-acl file-write-setugid)');
  return { text: `${rules.join('\n')}\n`, parameters };
}

/** The arguments of `sandbox-exec` that come before the command. */
export function sandboxArguments(policy: Policy): string[] {
  const { text, parameters } = profileOf(policy);
  return ['-p', text, ...parameters.flatMap((each) => ['-D', each]), '--'];
}
