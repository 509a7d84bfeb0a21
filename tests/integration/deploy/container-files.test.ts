import { readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';
import { parse } from 'yaml';

import { createProgram } from '#bin/program.ts';
import { s3SettingsOf } from '#runtime/objects/s3-settings.ts';
import { ROOT } from '#runtime/programs/locations.js';

const read = (file: string): string => readFileSync(path.join(ROOT, file), 'utf8');
const [dockerfile, compose] = [read('deploy/Dockerfile'), read('deploy/compose.yaml')];

it('the image starts a command with options that exist', async () => {
  const [name, ...args] = JSON.parse(/^CMD (.*)/m.exec(dockerfile)?.[1] ?? '') as string[];
  const command = (await createProgram(name)).commands.find((each) => each.name() === name);
  expect(command?.parseOptions(args)).toEqual({ operands: [], unknown: [] });
});

it('the image and the Compose file set only variables that CorpGrid reads', () => {
  const { services } = parse(compose) as { services: { coordinator: { environment: object } } };
  const names = [...Object.keys(services.coordinator.environment), ...(dockerfile.match(/CORPGRID_\w+/g) ?? [])];
  const reference = read('docs/reference/configuration.md');
  expect(names.filter((name) => !reference.includes(`| \`${name}\` |`))).toEqual([]);
});

it('the Compose file publishes only the coordinator, which relays S3', () => {
  const { services } = parse(compose) as { services: Record<string, { ports?: string[]; environment: Record<string, string> }> };
  expect(Object.values(services).flatMap(({ ports }) => ports ?? [])).toEqual(['7070:7070']);
  expect(s3SettingsOf(services['coordinator'].environment)).toMatchObject({ endpoint: 'http://s3:3900', isRelayed: true });
});

it('the documented .env file has exactly the variables that the Compose file requires', () => {
  expect(new Set(read('docs/operate/containers.md').match(/^\w+(?==)/gm))).toEqual(new Set(compose.match(/(?<=\$\{)\w+/g)));
});

it('no step mounts another stage, whose changes Podman’s cache would miss', () => {
  expect(dockerfile).not.toMatch(/--mount=\S*from=/);
});
