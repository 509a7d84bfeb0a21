import { describe, expect, it } from 'vitest';

import { ownNodeFiles, withoutOpenSslFolder } from '#gateway/join/own-node.ts';

const GLIBC = ['/lib/x86_64-linux-gnu/libc.so.6', '/lib64/ld-linux-x86-64.so.2', '/lib/x86_64-linux-gnu/libstdc++.so.6'];
const namesOf = (executable: string, libraries: string[]): string[] | undefined =>
  ownNodeFiles({ platform: 'linux', executable, libraries })?.keys().toArray();

describe('the coordinator’s own Node', () => {
  it('is served with the libraries of its folder, and without loaded add-ons', () => {
    expect(namesOf('/usr/bin/node', [...GLIBC, '/app/bufferutil.node'])).toEqual(['bin/node']);
    expect(namesOf('/opt/conda/bin/node', [...GLIBC, '/opt/conda/lib/libuv.so.1'])).toEqual(['bin/node', 'lib/libuv.so.1']);
  });

  it('does not read OpenSSL’s configuration from the coordinator’s folder on another machine', () => {
    const library = (prefix: string): Buffer => Buffer.from(`\xff\0OPENSSLDIR: "${prefix}/ssl"\0${prefix}/lib/ossl-modules\0`, 'latin1');
    expect(withoutOpenSslFolder(library('/tmp/conda'))).toEqual(library('/proc/0///'));
  });

  it('is not served if it needs libraries of its distribution, or musl', () => {
    expect(namesOf('/usr/bin/node', [...GLIBC, '/usr/lib/x86_64-linux-gnu/libnode.so.137'])).toBeUndefined();
    expect(namesOf('/usr/local/bin/node', ['/lib/ld-musl-x86_64.so.1'])).toBeUndefined();
  });
});
