# The people and jobs that can decrypt the CA keys. Each cluster's directory links to this file.
# After you remove one, run "./pipeline prepare", and commit the result too.
quorate {
  seal {
    recipients = [
      "age1vsgldk2snl6hwcxqfwuaf6l4vyt87wzt89ntu73smc04ztm0nf0s0k37te", # Replace with the pipeline's.
    ]
  }
}
