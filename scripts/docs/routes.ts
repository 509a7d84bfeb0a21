import { documentedRoutes } from '#gateway/openapi/document.ts';

import { table } from './markdown.ts';

export function routesPage(): readonly string[] {
  return [
    '# HTTP routes',
    '`GET /api/openapi.json` has the parameters and schemas of these routes. The [HTTP API](http-api.md) guide shows how to use them.',
    ...[...Map.groupBy(documentedRoutes(), ({ tag }) => tag)].flatMap(([tag, routes]) => [
      `## ${tag}`,
      table(
        ['route', 'purpose', 'roles'],
        routes.map(({ method, path, summary, roles }) => [`\`${method} ${path}\``, summary, roles?.join(', ') ?? 'no key']),
      ),
    ]),
  ];
}
