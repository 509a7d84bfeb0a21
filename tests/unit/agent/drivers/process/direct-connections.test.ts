import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';

import { describe, expect, it, onTestFinished, vi } from 'vitest';

import { withGrant } from '#agent/access/grant-request.ts';
import type { PreparedProcess } from '#agent/drivers/driver.ts';
import { DirectConnections } from '#agent/sandbox/bubblewrap/direct-connections.ts';
import { machineNetwork } from '#runtime/net/route.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';

/** Names and addresses are invented. They never leave the sandbox, and the proxy's network leads only to a server of the test on loopback. */

const { run, outputOf, reasonOf } = commandDriver();

const DNS: Record<string, string> = {
  'db.corp.test': '10.0.0.1',
  'a.cloud.test': '1.2.3.4',
  'inner.cloud.test': '10.0.0.2',
  localhost: '127.0.0.1',
};

async function allow(hosts: string[], serve = (socket: Socket): unknown => socket.end('hello\n')) {
  const server = createServer({ allowHalfOpen: true }, (socket) => serve(socket.on('error', () => undefined)));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const seen = { resolved: [] as string[], connected: [] as string[] };
  const network: typeof machineNetwork = {
    ownAddresses: () => [],
    async resolve(host) {
      seen.resolved.push(host);
      return [DNS[host] ?? (await Promise.reject(Object.assign(new Error('unknown'), { code: 'ENOTFOUND' })))];
    },
    connect(addresses, port, signal) {
      seen.connected.push(`${addresses.join()}:${port}`);
      return machineNetwork.connect(['127.0.0.1'], (server.address() as AddressInfo).port, signal);
    },
  };
  const grant = { hosts, namedHosts: hosts, ownerHosts: hosts, secrets: [], gridUrl: () => '' };
  const granted = withGrant({ env: {} } as PreparedProcess, grant);
  const process = { env: granted.env, network: granted.network && { ...granted.network, upstream: undefined, network } };
  return { ...seen, process };
}

const READ = `import socket, sys
for target in sys.argv[1:]:
    host, port = target.rsplit(':', 1)
    try: print(socket.create_connection((host, int(port))).makefile().read().strip())
    except OSError as error: print(type(error).__name__)`;
const read = (...targets: string[]): string[] => ['python3', '-c', READ, ...targets];

describe.runIf(process.platform === 'linux' && hasFullSandbox)('a program that knows no proxy', () => {
  it('reaches allowed names and addresses, also on low ports and on any port', async () => {
    const { process, connected } = await allow(['db.corp.test:*', '192.0.2.7:22', '[2001:db8::7]:1433', 'localhost:5432', '127.0.0.9:25']);
    const targets = ['DB.corp.test:389', 'db.corp.test:27000', '192.0.2.7:22', '2001:db8::7:1433', 'localhost:5432', '127.0.0.9:25'];
    const { output, stderr } = await run({ run: read(...targets), process });
    expect([output, stderr]).toEqual(['hello\n'.repeat(6), '']);
    expect(connected).toEqual(['10.0.0.1:389', '10.0.0.1:27000', '192.0.2.7:22', '2001:db8::7:1433', '127.0.0.1:5432', '127.0.0.9:25']);
  });

  it('reaches no other host or port, and causes no lookup of their names', async () => {
    const { process, connected, resolved } = await allow(['db.corp.test:5432', '*.cloud.test:5432']);
    const { output, stderr } = await run({ run: read('db.corp.test:22', 'other.test:5432', '192.0.2.7:5432', 'localhost:5432'), process });
    expect(output?.split('\n')).toEqual(['ConnectionResetError', 'gaierror', 'OSError', 'ConnectionRefusedError', '']);
    expect(stderr).toContain('the connection to db.corp.test:22 was refused: ask for it with --allow-host db.corp.test:22');
    expect([resolved, connected]).toEqual([[], []]);
    expect(await reasonOf({ run: ['python3', '-c', 'import socket; socket.gethostbyname("other.test")'], process })).toContain(
      'the job reaches only db.corp.test:5432, *.cloud.test:5432',
    );
  });

  it.each(['*.cloud.test:5432', '*:*'])('reaches only public addresses through %s', async (pattern) => {
    const { process, connected } = await allow([pattern]);
    const { output, stderr } = await run({ run: read('a.cloud.test:5432', 'inner.cloud.test:5432', 'gone.cloud.test:5432'), process });
    expect([output, connected]).toEqual(['hello\nConnectionResetError\nConnectionResetError\n', ['1.2.3.4:5432']]);
    expect(stderr).toContain('inner.cloud.test:5432 was refused, as it has a private address');
    expect(stderr).toContain('cannot reach gone.cloud.test:5432: ENOTFOUND');
  });

  it('has the same rule for addresses under a wildcard', async () => {
    const { process, connected } = await allow(['*:5432']);
    const output = await outputOf({ run: read('1.2.3.4:5432', '192.0.2.7:5432', '127.0.0.1:5432'), process });
    expect([output, connected]).toEqual(['hello\nConnectionResetError\nConnectionRefusedError\n', ['1.2.3.4:5432']]);
  });

  it('keeps its own servers and the proxy’s port', async () => {
    const { process, connected } = await allow(['localhost:*', 'db.corp.test:5432']);
    const script = `import socket
own = socket.create_server(('0.0.0.0', 5432))
client = socket.create_connection(('127.0.0.1', 5432)); own.accept()[0].sendall(b'own'); print(client.recv(3))
print(socket.create_connection(('db.corp.test', 5432)).recv(5))
proxy = socket.create_connection(('127.0.0.1', 3128)); proxy.sendall(b'CONNECT other.test:1 HTTP/1.1\\r\\n\\r\\n'); print(proxy.recv(12))`;
    expect(await outputOf({ run: ['python3', '-c', script], process })).toBe("b'own'\nb'hello'\nb'HTTP/1.1 403'\n");
    expect(connected).toEqual(['10.0.0.1:5432']);
  });

  it('has no capability, no route but to loopback, and no access to the rules', async () => {
    const { process } = await allow(['*:*']);
    const script = `import socket
print([line.split()[1] for line in open('/proc/self/status') if line.startswith(('CapPrm', 'CapEff'))])
print([name for _, name in socket.if_nameindex() if name == 'lo' or name in open('/proc/net/route').read()])
try: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12)
except OSError: print('no netfilter')`;
    const none = '0'.repeat(16);
    expect(await outputOf({ run: ['python3', '-c', script], process })).toBe(`['${none}', '${none}']\n['lo']\nno netfilter\n`);
  });

  it('is told why it is refused where the kernel lacks TPROXY, and the proxy still works', async () => {
    // The kernel treats an unknown expression like one whose module is missing.
    const withoutModule = '$_ = join "", <STDIN>; s/\\(.tproxy.,/("absent",/ or die; eval; die $@ if $@';
    const spy = vi.spyOn(DirectConnections.prototype, 'open').mockImplementation(function (this: DirectConnections, perl, ...rest) {
      spy.mockRestore();
      return this.open([...perl, '-e', withoutModule], ...rest);
    });
    const { process, connected } = await allow(['old.corp.test:1', 'db.corp.test:5432']);
    const script = `${READ}
proxy = socket.create_connection(('127.0.0.1', 3128)); proxy.sendall(b'CONNECT db.corp.test:5432 HTTP/1.1\\r\\n\\r\\n')
print(proxy.makefile().read().split()[-1])`;
    const { output, stderr } = await run({ run: ['python3', '-c', script, 'db.corp.test:5432'], process });
    expect([output, connected]).toEqual(['ConnectionRefusedError\nhello\n', ['10.0.0.1:5432']]);
    expect(stderr).toContain("only programs that use HTTPS_PROXY reach the job's hosts (adding a TPROXY rule of nftables: No such file");
  });

  it('delivers what it wrote just before its exit', async () => {
    const received: Promise<string>[] = [];
    const { process } = await allow(['db.corp.test:2003'], (socket) => received.push(text(socket).finally(() => socket.destroy())));
    await outputOf({ run: ['bash', '-c', 'for n in 1 2 3 4 5; do echo $n > /dev/tcp/db.corp.test/2003; done'], process });
    await expect.poll(() => received.length).toBe(5);
    expect((await Promise.all(received)).sort().join('')).toBe('1\n2\n3\n4\n5\n');
  });

  it('does not take a host’s reset for the end of its answer', async () => {
    const { process } = await allow(['db.corp.test:5432'], (socket) => socket.once('data', () => socket.resetAndDestroy()));
    const script = 'import socket; s = socket.create_connection(("db.corp.test", 5432)); s.send(b"x"); s.recv(1)';
    expect(await reasonOf({ run: ['python3', '-c', script], process })).toContain('ConnectionResetError');
  });
});
