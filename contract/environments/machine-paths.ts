/** What belongs to the machine. A captured shard has its own machine's, so it is neither sent nor compared. docs/jobs/local-result.md lists it. */

const KERNEL_AND_SANDBOX = /^\/(proc|sys|selinux|dev|corpgrid|run(?!\/media\/))(\/|$)/;
const IDENTITY =
  /^\/(etc\/(passwd|group|hosts|nsswitch\.conf|resolv\.conf|hostname|machine-id|ld\.so\.preload)|var\/lib\/dbus\/machine-id|\.dockerenv)$/;
const GPU_DRIVER = /\/(lib(cuda(debugger)?|nvcuvid|nvoptix|nvidia-[\w-]+|\w+_nvidia)\.so[\d.]*|nvidia-smi)$|^\/usr\/lib\/wsl(\/|$)/;

export function belongsToMachine(location: string): boolean {
  return KERNEL_AND_SANDBOX.test(location) || IDENTITY.test(location) || GPU_DRIVER.test(location);
}

/** The absolute path of an entry of a folder. */
export function pathIn(folder: string, name: string): string {
  return folder === '/' ? `/${name}` : `${folder}/${name}`;
}

/** Equal for a shard and the user's disk if a folder has the same entries in both. */
export function comparedListing(folder: string, names: Iterable<string>): Uint8Array {
  const compared = [...names].filter((name) => !belongsToMachine(pathIn(folder, name)));
  return new TextEncoder().encode(compared.sort().join('/'));
}

/** The operating system's programs and settings. A plain job uses those of its machine. The sandbox's supervisor uses this pattern in Perl. */
export const SYSTEM_PATH = /^\/(usr|s?bin|lib\w*|etc|var(?!\/(tmp|log|home)(\/|$)))(\/|$)/;

export function isSystemPath(location: string): boolean {
  return SYSTEM_PATH.test(location);
}

const PROGRAMS_OR_SHARED = /\/s?bin(\/|$)|^(\/usr(\/local)?)?(\/(etc|var|share|include|lib\w*(\/\w+-linux-\w+)?))?$/;

/** Whether this system path counts as the user's if a link or a search path names it. A program and a folder such as /usr/lib do not. */
export function mayBeOwnSystemPath(location: string): boolean {
  return isSystemPath(location) && !PROGRAMS_OR_SHARED.test(location) && !belongsToMachine(location);
}

/** The folder around a project that is its user's even below a system folder, such as /var/www for /var/www/shop. */
export function surroundingsOf(project: string): string {
  const parent = project.slice(0, Math.max(0, project.lastIndexOf('/')));
  return /^(\/\w+|\/usr\/(local|share|lib\w*)|\/var\/lib)?$/.test(parent) ? project : parent;
}

/**
 * The hidden part of a home folder that counts as the project's, because a link of the project ends at this real path. In a cache it is the
 * tool's whole folder, whose files are often links to others in it.
 */
export function linkedFolderOf(end: string, home: string): string | undefined {
  const rest = end.startsWith(`${home}/`) ? end.slice(home.length) : '';
  return rest.includes('/.') ? home + (/^\/\.\w*cache\/[^/]+/.exec(rest)?.[0] ?? rest) : undefined;
}

/** Whether a path is in one of these folders, or on the way to one. */
export function isOnWayOrIn(folders: readonly string[], location: string): boolean {
  return folders.some((folder) => `${folder}/`.startsWith(`${location}/`) || location.startsWith(`${folder}/`));
}

/** Whether a path relative to the home folder is what a tool keeps for its next run, and makes again if it is missing. */
export function isHomeCache(name: string): boolean {
  return /^(\.(\w*cache|\w*_?history|lesshst|viminfo|wget-hsts|npm|nv|triton|fontconfig|node-gyp|Xauthority)|\.local\/state)(\/|$)/.test(
    name,
  );
}
