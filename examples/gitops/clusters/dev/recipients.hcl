# The people and jobs that can decrypt the CA keys of dev. Each of its clusters links to this file.
# After you remove one, run "./pipeline prepare dev", and commit the result too.
quorate {
  seal {
    recipients = [
      # Replace this recipient, and keep its comment. No other wave may list it.
      "age12taqsqtdgcw7z4yhm8ymdt86z9quewm2x7jsklagvp9hyva6jd0q6ny7uh", # pipeline
    ]
  }
}
