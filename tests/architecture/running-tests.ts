import ts from 'typescript';

const DISABLING = /^(skip|todo|fails)$/;

/**
 * The titles of the tests that a test file declares and does not disable, as written in its source. A test that depends on the platform or
 * on a tool (`runIf`, `skipIf`) counts as running, unless the condition is a literal. No test counts in a file that uses `only`.
 */
export function runningTests(source: string): readonly string[] {
  const file = ts.createSourceFile('test.ts', source, ts.ScriptTarget.Latest);
  const titles: string[] = [];
  let hasOnly = false;
  const visit = (node: ts.Node): void => {
    if (ts.isCallExpression(node)) {
      const [root = '', ...modifiers] = chainOf(node.expression);
      const [title, ...rest] = node.arguments;
      if (['describe', 'it', 'test'].includes(root)) {
        hasOnly ||= modifiers.includes('only');
        if (modifiers.some((name) => DISABLING.test(name)) || rest.some(isDisablingOptions)) return;
        if (root !== 'describe' && title !== undefined && rest.length > 0 && !rest.some(callsSkip))
          titles.push(title.getText(file).slice(1, -1));
      }
    }
    ts.forEachChild(node, visit);
  };
  visit(file);
  return hasOnly ? [] : titles;
}

/** The same for a file of pytest, in which the formatter puts two empty lines between functions. */
export function runningPythonTests(source: string): readonly string[] {
  return source.split('\n\n\n').flatMap((text) => (/\.(skip|xfail)\b/.test(text) ? [] : (/^def (test_\w+)/m.exec(text)?.[1] ?? [])));
}

/** `it.skipIf(x).each(rows)` gives `['it', 'skipIf', 'each']`. A literal condition gives `skip`. */
function chainOf(node: ts.Expression): readonly string[] {
  if (ts.isIdentifier(node)) return [node.text];
  if (ts.isPropertyAccessExpression(node)) return [...chainOf(node.expression), node.name.text];
  if (!ts.isCallExpression(node)) return [''];
  const chain = chainOf(node.expression);
  const isLiteral = (each: ts.Node): boolean =>
    each.kind === ts.SyntaxKind.TrueKeyword || each.kind === ts.SyntaxKind.FalseKeyword || ts.isLiteralExpression(each);
  return /^(run|skip)If$/.test(chain.at(-1) ?? '') && node.arguments.every(isLiteral) ? [...chain, 'skip'] : chain;
}

function isDisablingOptions(node: ts.Node): boolean {
  return (
    ts.isObjectLiteralExpression(node) && node.properties.some(({ name }) => name && ts.isIdentifier(name) && DISABLING.test(name.text))
  );
}

function callsSkip(node: ts.Node): boolean {
  if (ts.isCallExpression(node) && chainOf(node.expression).at(-1) === 'skip') return true;
  return ts.forEachChild(node, callsSkip) ?? false;
}
