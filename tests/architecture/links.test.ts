import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { expect, it } from 'vitest';

const ROOT = path.resolve(import.meta.dirname, '../..');
const FENCED_CODE = /^ *```[^]*?^ *```/gm;

/** The targets of a page's relative links, inline and by reference. */
function relativeLinks(markdown: string): string[] {
  const text = markdown.replaceAll(FENCED_CODE, '').replaceAll(/`[^`\n]*`/g, '');
  const targets = Array.from(text.matchAll(/\]\(([^)\s]+)[^)]*\)|^\[[^\]]+\]: +(\S+)/gm), (match) => match[1] ?? match[2] ?? '');
  return targets.filter((target) => !/^[a-z]+:/i.test(target));
}

/** The anchors that GitHub gives to a page's headings. */
function anchors(markdown: string): string[] {
  const slugs = Array.from(markdown.replaceAll(FENCED_CODE, '').matchAll(/^#+ (.+)$/gm), ([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  );
  return slugs.map((slug, at) => {
    const earlier = slugs.slice(0, at).filter((other) => other === slug).length;
    return earlier === 0 ? slug : `${slug}-${earlier}`;
  });
}

function resolves(page: string, target: string): boolean {
  const [name = '', anchor] = target.split('#').map((part) => decodeURIComponent(part));
  const file = name === '' ? page : path.resolve(path.dirname(page), name);
  if (!existsSync(file)) return false;
  return anchor === undefined || !file.endsWith('.md') || anchors(readFileSync(file, 'utf8')).includes(anchor);
}

function filesOf(...patterns: string[]): string[] {
  return execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard', ...patterns], { cwd: ROOT })
    .toString()
    .split('\0')
    .filter((file) => file !== '' && existsSync(path.join(ROOT, file)));
}

it('every relative link in a Markdown file leads to an existing file and heading', () => {
  const pages = filesOf('*.md');
  const broken = pages.flatMap((page) =>
    relativeLinks(readFileSync(path.join(ROOT, page), 'utf8'))
      .filter((target) => !resolves(path.join(ROOT, page), target))
      .map((target) => `${page}: ${target}`),
  );
  expect(pages).toContain('README.md');
  expect(broken).toEqual([]);
});

/** Paths of the manual in a text, also behind `../`, but not as a part of a URL or of another path. */
function namedPages(text: string): string[] {
  return text.match(/(?<=(?:^|[^\w/.-])(?:\.\.\/)*)docs\/[\w/-]+\.md(?:#[\w-]+)?/g) ?? [];
}

it('every page and heading of the manual that any file names exists', () => {
  const named = filesOf().flatMap((file) => namedPages(readFileSync(path.join(ROOT, file), 'latin1')).map((target) => ({ file, target })));
  expect(named).toContainEqual({ file: 'deploy/nginx.conf', target: 'docs/operate/coordinators.md' });
  expect(named.filter(({ target }) => !resolves(path.join(ROOT, 'README.md'), target))).toEqual([]);
});

it('the guides have fewer than 42,000 words; the reference has no budget', () => {
  const pages = filesOf(...['start', 'jobs', 'models', 'programs', 'operate'].map((folder) => `docs/${folder}/*.md`));
  const words = pages.flatMap((page) => readFileSync(path.join(ROOT, page), 'utf8').match(/\S+/g) ?? []);
  expect(pages).toContain('docs/start/tutorial.md');
  expect(words.length).toBeLessThan(42_000);
});

it('every page under docs/ is listed in the manual’s index, or in that of the decisions', () => {
  const listedIn = (folder: string): string[] =>
    relativeLinks(readFileSync(path.join(ROOT, folder, 'README.md'), 'utf8')).map((target) => path.posix.join(folder, target));
  const listed = new Set([...listedIn('docs'), ...listedIn('docs/decisions')]);
  expect(filesOf('docs/*.md').filter((page) => !listed.has(page))).toEqual(['docs/README.md']);
});

it('the link check finds links outside code, and notices a missing file or heading', () => {
  expect(relativeLinks('[a](a.md#b) `[c](c.md)` [d](https://example.com)\n```\n[e](e.md)\n```\n[f]: f.md')).toEqual(['a.md#b', 'f.md']);
  const page = path.join(ROOT, 'GUARANTEES.md');
  expect(['#guarantees', '#missing', 'missing.md'].map((target) => resolves(page, target))).toEqual([true, false, false]);
});

it('the check of named pages finds paths in prose and in code, but not in URLs', () => {
  const text = "see docs/errors.md. read('../../docs/README.md#reference') https://example.com/docs/gguf.md";
  expect(namedPages(text)).toEqual(['docs/errors.md', 'docs/README.md#reference']);
});
