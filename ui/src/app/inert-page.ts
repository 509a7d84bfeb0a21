import { inert } from '#contract/inert-text.ts';

/** Results and messages, which keep the directional marks that their language may need. */
const VERBATIM = 'textarea, [data-verbatim]';

function makeInert(node: Node): void {
  if (node instanceof Text) {
    const text = inert(node.data);
    if (text !== node.data && !node.parentElement?.closest(VERBATIM)) node.data = text;
  } else if (node instanceof HTMLElement && inert(node.title) !== node.title) node.title = inert(node.title);
}

/**
 * Shows the invisible characters in all text of the page as escapes, before the browser paints it. The data behind the page stays exact,
 * because forms send names back and receipts sign them.
 */
export function keepPageInert(root: Element): void {
  new MutationObserver((changes) => {
    for (const { target, addedNodes } of changes) {
      makeInert(target);
      for (const added of addedNodes) {
        const nodes = document.createNodeIterator(added);
        for (let node = nodes.nextNode(); node !== null; node = nodes.nextNode()) makeInert(node);
      }
    }
  }).observe(root, { subtree: true, childList: true, characterData: true, attributeFilter: ['title'] });
}
