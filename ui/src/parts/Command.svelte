<script lang="ts">
  import CopyButton from './CopyButton.svelte';

  /** A command to run or a link to send, with a button that copies it. `secret` is a part of it that is copied and not shown. */
  const { text, secret, isLink = false }: { text: string; secret?: string | undefined; isLink?: boolean } = $props();
  /** Nobody reads a line that embeds a script, so it starts folded. */
  const LONG = 400;
  let isUnfolded = $state(false);
  let failed = $state(false);

  const shown = $derived(secret === undefined || failed ? text : text.replace(secret, `${secret.slice(0, 3)}…`));
  const isFolded = $derived(secret !== undefined && text.length > LONG && !isUnfolded && !failed);

  /** A click selects the whole line, and copying that must give the secret too. */
  function oncopy(event: ClipboardEvent): void {
    if (shown === text || !String(getSelection()).includes('…')) return;
    event.clipboardData?.setData('text/plain', text);
    event.preventDefault();
  }
</script>

<div class="well">
  <code class={{ folded: isFolded }} {oncopy}>{#if !isLink}<span aria-hidden="true">$&nbsp;</span>{/if}{#each shown.split(' ') as word, n}{n === 0 ? '' : ' '}<b>{word}</b>{/each}</code>
  {#if isFolded}<button type="button" class="caption" aria-label="Show the whole command" onclick={() => (isUnfolded = true)}>Show</button>{/if}
  <CopyButton {text} what="the {isLink ? 'link' : 'command'}: {shown}" bind:failed />
</div>

<style>
  div {
    display: flex;
    align-items: stretch;
    max-width: 100%;
  }
  code {
    flex: 1;
    min-width: 0;
    padding: 8px 12px;
    white-space: pre-wrap;
    user-select: all;
  }
  .folded {
    max-height: calc(2.9em + 8px);
    margin-bottom: 8px;
    overflow: clip;
    mask-image: linear-gradient(black 55%, transparent 130%);
  }
  span {
    color: var(--ink-3);
    user-select: none;
  }
  /* Browsers break lines at hyphens, which would split `--name` into `--` and `name`. */
  b {
    display: inline-block;
    max-width: 100%;
    font-weight: inherit;
  }
  div > :global(button) {
    padding: 0 12px;
    min-width: 68px;
    border-left: 1px solid var(--line);
  }
  div > :global(button:hover) {
    background: var(--raise);
  }
</style>
