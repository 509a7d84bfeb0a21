import path from 'node:path';

import ts from 'typescript';

import { ROOT } from '#runtime/programs/locations.js';

import { bundleCli } from './package/bundle-cli.ts';

/** Part of `npm run check`: lists what the sources of the CLI's bundle use and Node 20.19 lacks, according to the type declarations. */

const OLDEST = { major: 20, minor: 19 };
const NEWER_LIBRARY = /lib\.(esnext|es202[5-9]|es2024\.(?!string|regexp|sharedmemory))/;
/** `needsNewerNode` in bin/main.ts keeps an older Node from reaching these. */
const GUARDED = ['runtime/net/proxy.ts', 'runtime/net/system-authorities.ts'];
/** Node 20.18 has this, although its declaration names only Node 22. */
const BACKPORTED = /\bURL\.parse$/;

function isTooNew(declaration: ts.Declaration): boolean {
  if (NEWER_LIBRARY.test(declaration.getSourceFile().fileName)) return true;
  const since = ts.getTextOfJSDocComment(ts.getJSDocTags(declaration).find(({ tagName }) => tagName.text === 'since')?.comment) ?? '';
  const versions = Array.from(since.matchAll(/(\d+)\.(\d+)\.\d+/g), ([, major, minor]) => [Number(major), Number(minor)] as const);
  return versions.length > 0 && versions.every(([major, minor]) => (major - OLDEST.major || minor - OLDEST.minor) > 0);
}

const names = [...(await bundleCli('package')).inputs.keys()].filter(
  (name) => /^(?!scripts\/).*\.ts$/.test(name) && !GUARDED.includes(name),
);
const { config } = ts.readConfigFile(path.join(ROOT, 'tsconfig.json'), (file) => ts.sys.readFile(file));
const files = names.map((name) => path.join(ROOT, name));
const program = ts.createProgram(files, ts.parseJsonConfigFileContent(config, ts.sys, ROOT).options);
const checker = program.getTypeChecker();

/** What a name refers to: also the option that an object literal sets, and the member that a pattern takes. */
function symbolOf(name: ts.Identifier): ts.Symbol | undefined {
  const { parent } = name;
  if (ts.isObjectLiteralExpression(parent.parent) && ts.isObjectLiteralElement(parent) && parent.name === name)
    return checker.getContextualType(parent.parent)?.getNonNullableType().getProperty(name.text);
  if (ts.isObjectBindingPattern(parent.parent)) return checker.getTypeAtLocation(parent.parent).getProperty(name.text);
  const symbol = checker.getSymbolAtLocation(name);
  return symbol !== undefined && (symbol.flags & ts.SymbolFlags.Alias) !== 0 ? checker.getAliasedSymbol(symbol) : symbol;
}

function visit(node: ts.Node): void {
  if (ts.isTypeNode(node)) return;
  if (!ts.isIdentifier(node)) return ts.forEachChild(node, visit);
  const all = symbolOf(node)?.declarations ?? [];
  // Only the first overload of a function has its comment.
  const declarations = all.every(ts.isFunctionDeclaration) ? all.slice(0, 1) : all;
  if (declarations.length === 0 || !declarations.every(isTooNew) || BACKPORTED.test(node.parent.getText())) return;
  const file = node.getSourceFile();
  const { line } = file.getLineAndCharacterOfPosition(node.getStart());
  process.stdout.write(
    `${path.relative(ROOT, file.fileName)}:${line + 1}: client commands also run under Node 20, which lacks ${node.text}\n`,
  );
  process.exitCode = 1;
}

for (const file of files) program.getSourceFile(file)?.forEachChild(visit);
