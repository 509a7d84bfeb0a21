<script lang="ts">
  import { copyText } from './copy-text.ts';

  /** Copies text to the clipboard, and confirms that until it loses the focus. */
  interface Props {
    text: string;
    /** What is copied, for screen readers. */
    what: string;
    /** The browser refused, so the user has to select the text. */
    failed?: boolean;
  }
  let { text, what, failed = $bindable(false) }: Props = $props();
  let copied = $state(false);

  async function copy(): Promise<void> {
    copied = await copyText(text);
    failed = !copied;
  }
  function reset(): void {
    copied = false;
    failed = false;
  }
</script>

<button class="caption" type="button" onclick={copy} onblur={reset} aria-label={copied || failed ? undefined : `Copy ${what}`}>{copied ? 'Copied' : failed ? 'Select it' : 'Copy'}</button>

<style>
  button {
    padding: 0;
  }
  button:hover {
    color: var(--ink);
  }
</style>
