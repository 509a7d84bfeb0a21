<script lang="ts">
  import { onMount, type Snippet } from 'svelte';

  import Button from '../../parts/Button.svelte';
  import CopyButton from '../../parts/CopyButton.svelte';
  import Notice from '../../parts/Notice.svelte';

  /** A new key or token, which the coordinator returns only once. */
  const { what, secret, ondone, children }: { what: string; secret: string; ondone: () => void; children: Snippet } = $props();
  let box: HTMLElement;
  // The form that had the focus is gone.
  onMount(() => box.querySelector('button')?.focus());
</script>

<Notice tone="good" role="status"><p><b>Copy the {what} now.</b> It cannot be shown again.</p></Notice>
<div bind:this={box} role="group" aria-label="The new {what}"><code>{secret}</code><CopyButton text={secret} what="the {what}" /></div>
{@render children()}
<p class="dialog-end"><Button onclick={ondone}>Done</Button></p>

<style>
  div {
    display: flex;
    gap: var(--sp-3);
    padding: var(--sp-2) var(--sp-3);
    background: var(--sunken);
    border: 1px solid var(--line-strong);
    border-radius: var(--r-2);
  }
  code {
    flex: 1;
    user-select: all;
  }
  div > :global(button) {
    white-space: nowrap;
  }
</style>
