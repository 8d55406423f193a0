# Nothing of Quorate reads this.
