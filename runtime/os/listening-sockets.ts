import { readKernelFile } from './processes.ts';

const LISTENING = '0A';

/** The inodes of the sockets that listen on a TCP port of this machine. Only Linux has any. */
export function listeningSockets(port: number): string[] {
  const rows = ['tcp', 'tcp6'].flatMap((table) => readKernelFile(`/proc/net/${table}`).split('\n'));
  return rows.flatMap((row) => {
    const [, local = '', , state, , , , , , inode = ''] = row.trim().split(/\s+/);
    return state === LISTENING && Number.parseInt(local.split(':')[1] ?? '', 16) === port ? inode : [];
  });
}
