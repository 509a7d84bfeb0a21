import { expect, it } from 'vitest';

import { containerEngines, userNamespaceFix } from '#agent/sandbox/bubblewrap/user-namespaces.ts';

it.each([
  ['/.dockerenv', {}, ['Docker']],
  ['/run/.containerenv', { container: 'podman' }, ['Podman']],
  ['', { KUBERNETES_SERVICE_HOST: 'cluster' }, ['Kubernetes']],
  ['', {}, []],
])('the file %j and the variables %j mean a container of %j', (marker, env, engines) => {
  expect(containerEngines((file) => file === marker, env)).toEqual(engines);
});

it('a container gets the options of its engine, and no AppArmor command that works only on its host', () => {
  expect(userNamespaceFix(() => '', false, ['Podman']).fix).toMatch(/^start this container .*seccomp=unconfined .*'unmask=\/proc\/\*'`$/);
  const { fix } = userNamespaceFix(() => '1', true, ['Docker']);
  expect(fix).toMatch(/systempaths=unconfined`.* host: `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`$/);
  expect(fix).not.toContain('apparmor_parser');
  expect(userNamespaceFix(() => '1', true, ['Kubernetes']).fix).toContain('agents.appArmorProfile');
});
